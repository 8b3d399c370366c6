// @ts-check
// Deleting, restoring and erasing. The node decides what the entries of the trash are.

import { get, path, post, query, remove } from '../api.js';
import { button, notice } from '../controls.js';
import { h, icon, put } from '../dom.js';
import { ago, bytes, leaf, many } from '../format.js';
import { attempt, empty, form, toast, waiting } from '../ui.js';
import { exists, forEach, keysBelow, putMarker, subject } from './actions.js';
import { isFolder, parentOf } from './folders.js';
import { reportClosed } from './reopen.js';

const ROWS_PER_PAGE = 200;

/** @typedef {{id: string, key: string, size: number, at: string, files?: number}} Entry A deleted file or folder. */
/** @typedef {{id?: string, key?: string, prefix?: string}} Target Names an entry, or the last deletion of a path. */

/** Shows uploads and other long operations. It outlives a page, so that they stay visible in other folders. */
export const progressTray = h('div', {});

/** @template T @param {string} label @param {T[]} keys @param {(key: T) => Promise<unknown>} work */
async function withProgress(label, keys, work) {
  const bar = h('progress', { max: keys.length, value: 0, 'aria-label': label });
  const box = h('div', { class: 'tray' }, label, bar);
  progressTray.append(box);
  await forEach(keys, (key) => work(key).then(() => { bar.value += 1; })).finally(() => box.remove());
}

/** Names the last deletion of a file or folder. @param {string} key @returns {Target} */
export const lastDeletion = (key) => (isFolder(key) ? { prefix: key } : { key });

/** @param {string} bucket @param {Target[]} targets @param {string} name */
export async function restore(bucket, targets, name) {
  let taken = 0;
  let newName = '';
  /** @type {string[]} */
  const closed = [];
  /** @type {{name: string, message: string, next?: string}[]} */
  const failures = [];

  await withProgress(`Restoring ${name}`, targets, async (target) => {
    try {
      const done = await post(path('undelete'), { bucket, ...target });
      taken += done.taken;
      closed.push(...done.closed_keys);
      if (target.id && leaf(done.key) !== name) newName = leaf(done.key);
      if (done.failure) failures.push({ name: many(done.failed, 'file'), message: done.failure.detail, next: done.failure.next });
    } catch (error) {
      // One failure must not stop the restore of the other files.
      const { status, message, next } = /** @type {import('../api.js').Problem} */ (error);
      if (status === 412) taken += 1;
      else failures.push({ name: leaf(target.key ?? target.prefix ?? name), message, next });
    }
  });

  const [failure] = failures;
  const others = failures.length > 1 ? ` and ${failures.length - 1} more` : '';
  if (failure) toast(`Cannot restore ${failure.name}${others}: ${failure.message}`, { bad: true, next: failure.next });
  if (taken) toast(`${many(taken, 'file')} not restored, because the name is in use again`, { bad: true, next: 'Restore them from the trash.' });
  if (closed.length) reportClosed(bucket, closed);
  if (newName) toast(`Restored ${name} as ${newName}, because its name is in use again`);
  else if (!failure && !taken && !closed.length) toast(`Restored ${name}`);
}

/** Lists the URLs that delete some files and folders. @param {string} bucket @param {string[]} selection */
export async function deletionUrls(bucket, selection) {
  const urls = await Promise.all(selection.map(async (selected) => {
    const keys = isFolder(selected) ? await keysBelow(bucket, selected) : [selected];
    return keys.map((key) => path('objects', bucket, key) + query({ with_folder: isFolder(selected) ? selected : '/' }));
  }));
  return urls.flat();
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
  await attempt(async () => {
    await withProgress(`Deleting ${name}`, await deletionUrls(bucket, selection), remove);
    const undo = (/** @type {Event} */ event) => {
      /** @type {Element} */ (event.target).closest('.toast')?.remove();
      attempt(() => restore(bucket, selection.map(lastDeletion), name)).then(changed);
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
    /** @type {{items: Entry[], next?: string}} */
    const page = await get(path('deleted', bucket) + query({ prefix, cursor, group: true }), signal);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return items.sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
}

/** @param {string} title @param {object} request @param {() => unknown} changed */
async function confirmErase(title, request, changed) {
  const planned = await post(path('erase'), { ...request, dry_run: true });
  const more = planned.snapshots.length > 3 ? ` and ${planned.snapshots.length - 3} more` : '';
  const snapshots = planned.snapshots.length ? ` (${planned.snapshots.slice(-3).join(', ')}${more})` : '';
  const backups = planned.backups.length ? ` (${planned.backups.join(', ')})` : '';
  form(title, [
    h('p', {}, `This erases ${many(planned.objects, 'file')} (${bytes(planned.bytes)}), including earlier versions. You cannot undo it.`),
    planned.kept > 0 && notice('warn', `${many(planned.kept, 'file')} will stay, because of a snapshot${snapshots} or the bucket’s versioning.`),
    ...planned.ipfs_pins.map((/** @type {{cid: string, key: string}} */ pin) =>
      notice('warn', `This also removes the IPFS pin ${pin.cid} at “${pin.key}”. Its other files stay.`)),
    planned.in_backups && notice('warn', `Backups${backups} keep their copies until they are pruned.`),
    h('p', { class: 'quiet' }, 'The content leaves the disks in the next daily cleanup, unless another file has the same content.'),
  ], 'Erase', async () => {
    const erased = await post(path('erase'), request).finally(changed);
    toast(`Erased ${many(erased.objects, 'file')}`);
  }, true);
}

/** @param {import('./folders.js').Folder} root @param {Entry} entry @param {() => unknown} changed */
function row(root, { id, key, size, at, files }, changed) {
  const amount = files === undefined ? bytes(size) : many(files, 'file');
  const location = parentOf(key).slice(root.prefix.length, -1) || root.name;
  const onRestore = () => attempt(() => restore(root.bucket, [{ id }], leaf(key))).then(changed);
  const onErase = () => attempt(() => confirmErase(`Erase ${leaf(key)}?`, { bucket: root.bucket, ids: [id] }, changed));
  return h('li', { class: 'entry' },
    h('div', { class: 'open' }, h('span', { class: 'thumb' }, icon(isFolder(key) ? 'folder' : 'file')),
      h('span', { class: 'caption' }, h('span', {}, leaf(key)), h('small', {}, `${amount} · from ${location} · deleted ${ago(Date.parse(at))}`))),
    button('Restore', onRestore, leaf(key)),
    root.home && button('Erase', onErase, leaf(key)));
}

/** @param {HTMLElement} target @param {import('./folders.js').Folder} root @param {AbortSignal} signal */
export async function showTrash(target, root, signal) {
  put(target, waiting(5));
  const deletions = await listDeleted(root.bucket, root.prefix, signal);
  if (!deletions.length) {
    put(target, empty('trash', 'The trash is empty'));
    return;
  }
  const list = h('ul', { class: 'entries', 'aria-label': 'Deleted files' });
  const reload = () => attempt(() => showTrash(target, root, signal));
  const onEmpty = () => attempt(() => confirmErase('Empty the trash?', { bucket: root.bucket, prefix: root.prefix }, reload));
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
