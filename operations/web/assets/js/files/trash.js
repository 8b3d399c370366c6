// @ts-check
// Deleting and restoring. The trash is a view of the bucket's history, so deleted files keep their keys.

import { get, path, post, query, remove } from '../api.js';
import { button } from '../controls.js';
import { h, icon, put } from '../dom.js';
import { ago, bytes, leaf, many } from '../format.js';
import { attempt, empty, toast, waiting } from '../ui.js';
import { exists, forEach, keysBelow, putMarker, subject } from './actions.js';
import { foldersBetween, isFolder, parentOf } from './folders.js';

/** Deletions in one folder that are further apart are listed separately. */
const SAME_DELETION_MS = 60000;
const ROWS_PER_PAGE = 200;

/** @typedef {{key: string, size: number, at: string}} Deleted */
/** @typedef {{key: string, items: Deleted[], at: number}} Deletion A file, or a folder with its contents. */

/** Shows uploads and other long operations. It outlives a page, so that they stay visible in other folders. */
export const progressTray = h('div', {});

/** @param {string} label @param {string[]} keys @param {(key: string) => Promise<unknown>} work */
async function withProgress(label, keys, work) {
  const bar = h('progress', { max: keys.length, value: 0, 'aria-label': label });
  const box = h('div', { class: 'tray' }, label, bar);
  progressTray.append(box);
  await forEach(keys, (key) => work(key).then(() => { bar.value += 1; })).finally(() => box.remove());
}

/** A file whose name is in use again stays deleted. @param {string} bucket @param {string[]} keys @param {string} name */
async function restore(bucket, keys, name) {
  let skipped = 0;
  /** @type {Error[]} */
  const failures = [];
  await withProgress(`Restoring ${name}`, keys, (key) => post(path('undelete'), { bucket, key }).catch((error) => {
    // A damaged file must not stop the restore of the others.
    if (error.status === 500) failures.push(error);
    else if (error.status !== 412) throw error;
    else if (!isFolder(key)) skipped += 1;
  }));
  if (failures.length) throw failures[0];
  if (skipped) toast(`${many(skipped, 'file')} not restored, because the name is in use again`, { bad: true, next: 'Look under Versions of the new file.' });
  else toast(`Restored ${name}`);
}

/**
 * Deletes files and folders, and offers to undo that.
 * @param {string} bucket
 * @param {string} parent The open folder.
 * @param {string[]} selection
 * @param {() => unknown} changed
 */
export async function moveToTrash(bucket, parent, selection, changed) {
  const name = subject(selection);
  /** @type {string[]} */
  const deleted = [];
  await attempt(async () => {
    const keys = new Set(selection.filter((key) => !isFolder(key)));
    await forEach(selection.filter(isFolder), async (prefix) => (await keysBelow(bucket, prefix)).forEach((key) => keys.add(key)));
    await withProgress(`Deleting ${name}`, [...keys], (key) => remove(path('objects', bucket, key)).then(() => deleted.push(key)));
    const undo = (/** @type {Event} */ event) => {
      /** @type {Element} */ (event.target).closest('.toast')?.remove();
      attempt(() => restore(bucket, deleted, name)).then(changed);
    };
    toast(`Moved ${name} to the trash`, { action: h('button', { class: 'small', type: 'button', onclick: undo }, 'Undo') });
    // A folder without a marker would vanish with its last file.
    if (parent && !await exists(bucket, parent)) await putMarker(bucket, parent);
  });
  changed();
}

/** @param {string} bucket @param {string} prefix @param {AbortSignal} signal */
async function listDeleted(bucket, prefix, signal) {
  const items = [];
  let cursor;
  do {
    /** @type {{items: Deleted[], next?: string}} */
    const page = await get(path('deleted', bucket) + query({ prefix, cursor, hide_moved: true }), signal);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return items;
}

/**
 * Groups deleted keys by the outermost folder that no longer exists, newest first.
 * @param {string} bucket
 * @param {string} root
 * @param {Deleted[]} items
 */
async function group(bucket, root, items) {
  /** @type {Map<string, Promise<boolean>>} */
  const folders = new Map();
  /** @type {Map<string, string>} */
  const outermost = new Map();
  await forEach(items, async ({ key }) => {
    for (const folder of foldersBetween(root, key)) {
      if (!folders.has(folder)) folders.set(folder, exists(bucket, folder));
      if (await folders.get(folder)) continue;
      outermost.set(key, folder);
      return;
    }
  });
  /** @type {Deletion[]} */
  const deletions = [];
  /** @type {Map<string, Deletion>} */
  const latest = new Map();
  for (const item of items.sort((a, b) => Date.parse(a.at) - Date.parse(b.at))) {
    if (isFolder(item.key) && !outermost.has(item.key)) continue;
    const [key, at] = [outermost.get(item.key) ?? item.key, Date.parse(item.at)];
    let deletion = latest.get(key);
    if (!deletion || at - deletion.at > SAME_DELETION_MS) {
      deletion = { key, items: [], at };
      latest.set(key, deletion);
      deletions.push(deletion);
    }
    deletion.items.push(item);
    deletion.at = at;
  }
  return deletions.reverse();
}

/** @param {import('./folders.js').Folder} root @param {Deletion} deletion @param {() => unknown} changed */
function row(root, { key, items, at }, changed) {
  const files = items.filter((item) => !isFolder(item.key));
  const size = isFolder(key) ? many(files.length, 'file') : bytes(files[0].size);
  const location = parentOf(key).slice(root.prefix.length, -1) || root.name;
  const onRestore = () => attempt(() => restore(root.bucket, items.map((item) => item.key), leaf(key))).then(changed);
  return h('li', { class: 'entry' },
    h('div', { class: 'open' }, h('span', { class: 'thumb' }, icon(isFolder(key) ? 'folder' : 'file')),
      h('span', { class: 'caption' }, h('span', {}, leaf(key)), h('small', {}, `${size} · from ${location} · deleted ${ago(at)}`))),
    button('Restore', onRestore, leaf(key)));
}

/** @param {HTMLElement} target @param {import('./folders.js').Folder} root @param {AbortSignal} signal */
export async function showTrash(target, root, signal) {
  put(target, waiting(5));
  const deletions = await group(root.bucket, root.prefix, await listDeleted(root.bucket, root.prefix, signal));
  if (!deletions.length) {
    put(target, empty('trash', 'The trash is empty'));
    return;
  }
  const list = h('ul', { class: 'entries', 'aria-label': 'Deleted files' });
  const addRows = () => {
    list.append(...deletions.splice(0, ROWS_PER_PAGE).map((one) => row(root, one, () => attempt(() => showTrash(target, root, signal)))));
    more.hidden = !deletions.length;
  };
  const more = button('Show more', addRows);
  addRows();
  put(target, h('p', { class: 'quiet' }, 'Deleted files are permanently removed after the retention period, which is 30 days unless your administrator has changed it.'), list, more);
}
