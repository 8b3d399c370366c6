// @ts-check
// The dialog with the earlier versions of a file.

import { get, path, post } from '../api.js';
import { button } from '../controls.js';
import { h } from '../dom.js';
import { bytes, leaf, moment } from '../format.js';
import { contentUrl } from '../preview.js';
import { dialog, form, toast } from '../ui.js';
import { reportClosed } from './reopen.js';
import { view } from './viewer.js';

/** @typedef {{key: string, position: number, size: number, at: string, actor: string, current: boolean}} Version */

/** @param {string} bucket @param {string} key @param {AbortSignal} signal @param {() => unknown} restored */
export async function showVersions(bucket, key, signal, restored) {
  /** @type {{items: Version[], truncated: boolean}} */
  const { items, truncated } = await get(path('file-versions', bucket, key), signal);

  /** @param {Version} version */
  const restore = (version) => form('Restore this version?', h('p', {}, 'The current content stays available as an earlier version.'), 'Restore', async () => {
    const { closed } = await post(path('copy'), { source_bucket: bucket, source_key: version.key, source_at: String(version.position), bucket, key });
    box.close();
    if (closed) reportClosed(bucket, [key]);
    else toast(`Restored the version from ${moment(version.at)}`);
    restored();
  });

  /** @param {Version} version */
  const row = (version) => {
    const file = { bucket, key: version.current ? key : version.key, size: version.size };
    const state = version.current ? {} : { at: String(version.position) };
    const label = `the version from ${moment(version.at)}`;
    const formerName = leaf(version.key) !== leaf(key) && !version.current && `, named ${leaf(version.key)}`;
    return h('li', { class: version.current ? 'now' : '' },
      h('div', { class: 'row tight' }, h('strong', {}, moment(version.at)), version.current && h('span', { class: 'badge on' }, 'current')),
      h('p', { class: 'quiet' }, `${bytes(version.size)}, by ${version.actor}`, formerName),
      h('div', { class: 'row tight' },
        button('View', () => view([file], 0, signal, state), label),
        h('a', { class: 'button small', href: contentUrl(file, state), download: leaf(key), 'aria-label': `Download ${label}` }, 'Download'),
        !version.current && button('Restore', () => restore(version), label)));
  };

  const note = (truncated || items.length < 2) && h('p', { class: 'quiet' }, truncated ? 'Older versions exist. An administrator can list them.' : 'This file has no earlier versions.');
  const box = dialog(`Versions of ${leaf(key)}`, h('div', {}, h('ol', { class: 'timeline' }, items.map(row)), note));
  signal.addEventListener('abort', () => box.close());
}
