// @ts-check
// Deleting and restoring. The trash is a view of the bucket's history, so deleted files keep their keys.

import { get, path, post, query, remove } from '../api.js';
import { button, checkbox, notice } from '../controls.js';
import { h, icon, put } from '../dom.js';
import { ago, bytes, leaf, many } from '../format.js';
import { attempt, empty, form, toast, waiting } from '../ui.js';
import { exists, forEach, keysBelow, putMarker, subject } from './actions.js';
import { foldersBetween, isFolder, parentOf } from './folders.js';
import { reportClosed } from './reopen.js';

/** Deletions in one folder that are further apart are listed separately. */
const SAME_DELETION_MS = 60000;
const ROWS_PER_PAGE = 200;
const KEYS_PER_ERASE = 1000;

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
export async function restore(bucket, keys, name) {
  let skipped = 0;
  /** @type {string[]} */
  const outdated = [];
  /** @type {string[]} */
  const closed = [];
  /** @type {Map<string, import('../api.js').Problem>} */
  const failures = new Map();
  await withProgress(`Restoring ${name}`, keys, async (key) => {
    try {
      const restored = await post(path('undelete'), { bucket, key });
      if (restored.from_snapshot) outdated.push(key);
      if (restored.closed) closed.push(key);
    } catch (error) {
      // One failure must not stop the restore of the other files.
      const problem = /** @type {import('../api.js').Problem} */ (error);
      if (problem.status !== 412) failures.set(key, problem);
      else if (!isFolder(key)) skipped += 1;
    }
  });
  const [failure] = failures.values();
  if (failure) toast(`Cannot restore ${subject([...failures.keys()])}: ${failure.message}`, { bad: true, next: failure.next });
  if (outdated.length) toast(`Restored ${subject(outdated)} from a snapshot`, { bad: true, next: 'The history has expired, so later changes may be missing.' });
  if (skipped) toast(`${many(skipped, 'file')} not restored, because the name is in use again`, { bad: true, next: 'Look under Versions of the new file.' });
  if (closed.length) reportClosed(bucket, closed);
  if (!failure && !skipped && !outdated.length && !closed.length) toast(`Restored ${name}`);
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

/** Sends erase requests, and adds up their results. @param {object[]} requests @param {boolean} dryRun */
async function erase(requests, dryRun) {
  const total = { objects: 0, bytes: 0, kept: 0, reusedNames: 0 };
  for (const request of requests) {
    const result = await post(path('erase'), { ...request, dry_run: dryRun });
    total.objects += result.objects;
    total.bytes += result.bytes;
    total.kept += result.kept;
    total.reusedNames += result.reused_names;
  }
  return total;
}

/** @param {string} title @param {object[]} requests @param {() => unknown} changed */
async function confirmErase(title, requests, changed) {
  const planned = await erase(requests, true);
  form(title, [
    h('p', {}, `This erases ${many(planned.objects, 'file')} (${bytes(planned.bytes)}), including earlier versions. You cannot undo it.`),
    planned.kept > 0 && notice('warn', `${many(planned.kept, 'file')} will stay, because of a snapshot or the bucket’s versioning.`),
    planned.reusedNames > 0 && notice('warn', `${many(planned.reusedNames, 'file')} will stay, because a renamed file has earlier versions under the same name.`),
    planned.reusedNames > 0 && checkbox('Erase those files and versions too', 'all_versions'),
  ], 'Erase', async (/** @type {Record<string, string>} */ values) => {
    const confirmed = requests.map((request) => ({ ...request, all_versions: Boolean(values.all_versions) }));
    const erased = await erase(confirmed, false).finally(changed);
    toast(`Erased ${many(erased.objects, 'file')}`);
  }, true);
}

/** @param {string} bucket @param {Deleted[]} items */
function eraseRequests(bucket, items) {
  const keys = items.map((item) => item.key);
  const requests = [];
  while (keys.length) requests.push({ bucket, keys: keys.splice(0, KEYS_PER_ERASE) });
  return requests;
}

/** @param {import('./folders.js').Folder} root @param {Deletion} deletion @param {() => unknown} changed */
function row(root, { key, items, at }, changed) {
  const files = items.filter((item) => !isFolder(item.key));
  const size = isFolder(key) ? many(files.length, 'file') : bytes(files[0].size);
  const location = parentOf(key).slice(root.prefix.length, -1) || root.name;
  const onRestore = () => attempt(() => restore(root.bucket, items.map((item) => item.key), leaf(key))).then(changed);
  const onErase = () => attempt(() => confirmErase(`Erase ${leaf(key)}?`, eraseRequests(root.bucket, items), changed));
  return h('li', { class: 'entry' },
    h('div', { class: 'open' }, h('span', { class: 'thumb' }, icon(isFolder(key) ? 'folder' : 'file')),
      h('span', { class: 'caption' }, h('span', {}, leaf(key)), h('small', {}, `${size} · from ${location} · deleted ${ago(at)}`))),
    button('Restore', onRestore, leaf(key)),
    root.home && button('Erase', onErase, leaf(key)));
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
  const reload = () => attempt(() => showTrash(target, root, signal));
  const onEmpty = () => attempt(() => confirmErase('Empty the trash?', [{ bucket: root.bucket, prefix: root.prefix }], reload));
  const addRows = () => {
    list.append(...deletions.splice(0, ROWS_PER_PAGE).map((one) => row(root, one, reload)));
    more.hidden = !deletions.length;
  };
  const more = button('Show more', addRows);
  addRows();
  const note = h('p', { class: 'quiet grow' }, 'Deleted files are permanently removed after the retention period, which is 30 days unless your administrator has changed it.');
  const header = h('div', { class: 'row' }, note, root.home && button('Empty trash', onEmpty));
  put(target, h('div', { class: 'stack' }, header, list), more);
}
