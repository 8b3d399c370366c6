// @ts-check
// The unfinished uploads of a folder, which count against its quota.

import { get, path, query, remove } from '../api.js';
import { button } from '../controls.js';
import { h } from '../dom.js';
import { bytes, moment } from '../format.js';
import { attempt, dialog, table } from '../ui.js';

/** @typedef {{bucket: string, key: string, upload: string, started: string, bytes: number}} Unfinished */

/** @param {string} prefix @param {Unfinished[]} uploads @param {() => unknown} changed */
function showUploads(prefix, uploads, changed) {
  const rows = uploads.map(({ bucket, key, upload, started, bytes: size }) => {
    const name = key.slice(prefix.length);
    const abort = button('Abort', () => attempt(async () => {
      await remove(path('uploads', upload) + query({ bucket, key }));
      abort.replaceWith('Aborted');
      changed();
    }), name);
    return [name, moment(started), bytes(size), abort];
  });

  dialog('Unfinished uploads', [
    h('p', {}, 'Abort an upload to free its space. If it is still running, it fails, and has to start from the beginning.'),
    table(['File', 'Started', 'Size', 'Actions'], rows),
  ], [], true);
}

/**
 * The button that lists a folder's unfinished uploads, if it has any.
 * @param {import('./folders.js').Folder} folder
 * @param {AbortSignal} signal
 * @param {() => unknown} changed
 */
export async function unfinishedButton({ bucket, prefix }, signal, changed) {
  /** @type {{items: Unfinished[]}} */
  const { items } = await get(path('uploads') + query({ path: `${bucket}/${prefix}` }), signal);
  return items.length ? button('Unfinished uploads', () => showUploads(prefix, items, changed)) : null;
}
