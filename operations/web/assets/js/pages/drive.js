// @ts-check
// My files: the user's home and shared folders, without buckets or keys.

import { h, icon, put } from '../dom.js';
import { createFolder, downloadZip, rename, save } from '../files/actions.js';
import { Entries } from '../files/entries.js';
import { breadcrumbs, folderOf, folderUrl, isFolder, loadFolders, quotaMeters } from '../files/folders.js';
import { orderList } from '../files/order.js';
import { transfer } from '../files/picker.js';
import { inBucket } from '../files/places.js';
import { reopen } from '../files/reopen.js';
import { restoreToTime } from '../files/rollback.js';
import { moveToTrash, progressTray, showTrash } from '../files/trash.js';
import { unfinishedButton } from '../files/unfinished.js';
import { showVersions } from '../files/versions.js';
import { view } from '../files/viewer.js';
import { count, leaf } from '../format.js';
import { FolderHits } from '../hits.js';
import { contentUrl } from '../preview.js';
import { shareDialog, sharedPaths } from '../sharing.js';
import { attempt, dialog, empty } from '../ui.js';
import { acceptDrops, interruptedNote, uploadButtons } from '../upload/choose.js';
import { upload } from '../upload/queue.js';

/** @typedef {import('../files/folders.js').Folder} Folder */
/** @typedef {import('../kit.js').PageContext} PageContext */
/** @typedef {[label: string, symbol: string, run: () => unknown]} Action */

/** The open folder. An action can outlast the page that started it. @type {FolderPage | undefined} */
let current;
/** The user's choice. Without one, a folder of mostly images is a grid. @type {boolean | undefined} */
let prefersGrid;

/** @param {Action} action @param {string} [style] */
const actionButton = ([label, symbol, run], style) => h('button', { type: 'button', class: style, onclick: () => attempt(run) }, icon(symbol), label);

/** @param {Folder[]} folders */
function sharedFolders(folders) {
  const links = folders.filter((folder) => !folder.home).map(({ bucket, prefix, name, owner }) =>
    h('a', { class: 'button', href: folderUrl(bucket, prefix) }, icon('users'), h('span', {}, name, owner && h('span', { class: 'quiet' }, ` from ${owner}`))));
  return links.length > 0 && h('section', { class: 'stack places' }, h('h2', {}, 'Shared with me'), h('div', { class: 'row' }, links));
}

class FolderPage {
  #request = new AbortController();
  #list = h('div', {});
  #usage = h('div', { class: 'row', hidden: true });
  #selectionTray = h('div', {});
  #layoutButton = h('button', { type: 'button', onclick: () => this.setLayout(prefersGrid = !this.isGrid) }, 'Grid view');
  #order = orderList(() => this.load());
  #selectAll = h('input', { type: 'checkbox', onchange: () => this.entries?.selectAll(this.#selectAll.checked) });
  /** @type {Entries | undefined} */
  entries;
  isGrid = false;

  /** @param {PageContext} context @param {Folder[]} folders @param {Folder} root @param {string} prefix */
  constructor(context, folders, root, prefix) {
    this.context = context;
    this.folders = folders;
    this.root = root;
    this.bucket = root.bucket;
    this.place = inBucket(root.bucket);
    this.prefix = prefix;
    this.search = context.params.get('q') ?? '';
    this.hits = new FolderHits(`${root.bucket}/${prefix}`, context.me, context.signal);
    context.signal.addEventListener('abort', () => this.#request.abort());
  }

  start() {
    const { root, prefix, context } = this;
    const isTop = prefix === root.prefix;
    const name = isTop ? root.name : leaf(prefix);
    context.title(name);
    put(context.root,
      !(isTop && root.home) && breadcrumbs(root, prefix),
      h('div', { class: 'row' }, h('h1', {}, name), root.owner && h('span', { class: 'badge' }, `Shared by ${root.owner}`),
        root.writable ? this.editingTools() : h('span', { class: 'badge' }, icon('lock'), 'Read-only')),
      interruptedNote(context.signal), this.#usage,
      isTop && root.home && sharedFolders(this.folders),
      h('section', { class: 'card', 'aria-label': 'Contents' }, h('div', { class: 'row file-tools' }, this.searchForm(), this.#order, this.#layoutButton),
        h('label', { class: 'select-all' }, this.#selectAll, 'Select all'), this.#list),
      this.hits.element,
      h('div', { class: 'trays' }, progressTray, this.#selectionTray));
    acceptDrops(context.root, context.signal, () => root.writable, (files) => upload(this.place, prefix, files));
    addEventListener('uploads-ended', () => this.load(), { signal: context.signal });
    return this.load();
  }

  editingTools() {
    return h('div', { class: 'row tight end toolbar' }, uploadButtons((files) => upload(this.place, this.prefix, files)),
      actionButton(['New folder', 'plus', () => createFolder(this.bucket, this.prefix, () => this.load())]),
      actionButton(['Restore to a time', 'clock', () => restoreToTime(this.bucket, this.prefix, () => this.load())]),
      h('a', { class: 'button', href: folderUrl(this.bucket, this.root.prefix, { view: 'trash' }) }, icon('trash'), 'Trash'));
  }

  searchForm() {
    const oninput = () => input.value || input.form.requestSubmit();
    const input = h('input', { type: 'search', value: this.search, placeholder: 'Search', 'aria-label': 'Search this folder and its subfolders', oninput });
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      this.search = input.value.trim();
      history.replaceState(null, '', folderUrl(this.bucket, this.prefix, { q: this.search }));
      this.load();
    };
    return h('form', { class: 'row search', role: 'search', onsubmit }, input);
  }

  /** Lists the folder again, as far as it was loaded before. */
  async load() {
    if (this.context.signal.aborted) return;
    this.#request.abort();
    this.#request = new AbortController();
    this.hits.show(this.search);
    if (this.root.writable) attempt(() => this.showUsage());
    const [{ signal }, shown] = [this.#request, this.entries?.source.search === this.search ? this.entries.checkboxes.length : 0];
    /** @type {Entries} */
    const entries = new Entries({ place: this.place, prefix: this.prefix, search: this.search, order: this.#order.value }, {
      open: (file) => view(entries.files, entries.files.indexOf(file), this.context.signal),
      showActions: (key) => this.showActions(key),
      selected: () => this.showSelection(),
      empty: () => this.emptyNote(),
      shared: () => sharedPaths(signal),
    }, signal);
    // The old entries stay until the new ones are there, which keeps the scroll position.
    if (!shown) put(this.#list, entries.element);
    await entries.load(shown);
    if (signal.aborted) return;
    this.entries = entries;
    this.setLayout(prefersGrid ?? entries.isMostlyPictures);
    put(this.#list, entries.element);
    this.#selectAll.parentElement.hidden = !entries.checkboxes.length;
    this.showSelection();
  }

  async showUsage() {
    const { signal } = this.#request;
    const [meters, unfinished] = await Promise.all([quotaMeters(this.bucket, this.prefix, signal), unfinishedButton(this.root, signal, () => this.load())]);
    put(this.#usage, meters, unfinished);
    this.#usage.hidden = !meters.length && !unfinished;
  }

  emptyNote() {
    if (this.search) return empty('file', 'No matching names', h('p', {}, 'No name in this folder or its subfolders contains ', h('strong', {}, this.search), '.'));
    return empty('folder', 'This folder is empty', this.root.writable && h('p', {}, 'Choose Upload files, or drop files and folders here.'));
  }

  /** @param {boolean} isGrid */
  setLayout(isGrid) {
    this.isGrid = isGrid;
    this.entries?.element.classList.toggle('grid', isGrid);
    put(this.#layoutButton, isGrid ? 'List view' : 'Grid view');
  }

  /** @param {string[]} keys @returns {Action[]} */
  actions(keys) {
    const { bucket, root } = this;
    const [[key], isSingle] = [keys, keys.length === 1];
    const isFile = isSingle && !isFolder(key);
    const reload = () => current?.load();
    const destinations = this.folders.filter((folder) => folder.writable);
    /** @type {[unknown, ...Action][]} */
    const all = [
      [true, 'Download', 'download', () => (isFile ? save(contentUrl({ bucket, key }), leaf(key)) : downloadZip(bucket, keys, undefined, this.prefix))],
      [root.writable && isSingle && root.home, 'Share', 'share', () => shareDialog(bucket, key, reload)],
      [root.writable && isSingle, 'Rename', 'edit', () => rename(bucket, key, reload)],
      [root.writable, 'Move', 'folder', () => transfer('Move', bucket, keys, destinations, reload)],
      [destinations.length > 0, 'Copy', 'copy', () => transfer('Copy', bucket, keys, destinations, reload)],
      [root.writable && isFile, 'Versions', 'clock', () => showVersions(bucket, key, this.context.signal, reload)],
      [root.writable && isSingle, 'Restore to a time', 'clock', () => restoreToTime(bucket, key, reload)],
      [root.writable && isSingle, 'Reopen', 'back', () => reopen(bucket, keys)],
      [root.writable, 'Delete', 'trash', () => moveToTrash(bucket, this.prefix, keys, reload)],
    ];
    return all.filter(([isOffered]) => isOffered).map(([, ...action]) => action);
  }

  /** @param {string} key */
  showActions(key) {
    const buttons = this.actions([key]).map(([label, symbol, run]) => actionButton([label, symbol, () => {
      box.close();
      return run();
    }]));
    const box = dialog(leaf(key), h('div', { class: 'sheet' }, buttons));
  }

  showSelection() {
    const keys = this.entries?.selection ?? [];
    this.#selectAll.checked = keys.length > 0 && keys.length === this.entries?.checkboxes.length;
    const note = this.#selectAll.checked && !this.entries?.isComplete && ' (scroll down for more)';
    const actions = this.actions(keys).filter(([label]) => ['Download', 'Move', 'Copy', 'Delete'].includes(label));
    put(this.#selectionTray, keys.length > 0 && h('div', { class: 'tray row', role: 'region', 'aria-label': 'Selection' },
      h('strong', {}, `${count(keys.length)} selected`, note),
      h('div', { class: 'row tight end toolbar' }, actions.map((action) => actionButton(action)), actionButton(['Clear', 'bad', () => this.entries?.selectAll(false)]))));
  }
}

/** @param {PageContext} context */
export default async function drive(context) {
  const { root, params, signal } = context;
  const folders = await loadFolders(context.me, signal);
  const [bucket, asked] = [params.get('b'), (params.get('p') ?? '').replace(/[^/]$/, '$&/')];
  const folder = bucket ? folderOf(folders, bucket, asked) : folders.find((one) => one.home);
  if (!folder) {
    const note = bucket ? empty('lock', 'This folder is not available', h('p', {}, 'It was moved, or it is no longer shared with you. ', h('a', { href: '/drive' }, 'Open My files')))
      : !folders.length && empty('folder', 'You have no folders', h('p', {}, 'Ask an administrator for the member role, which includes a private folder.'));
    put(root, h('h1', {}, 'My files'), note, sharedFolders(folders));
  } else if (params.get('view') === 'trash' && folder.writable) {
    const content = h('section', { class: 'card', 'aria-label': 'Contents' });
    context.title('Trash');
    put(root, breadcrumbs(folder, folder.prefix), h('h1', {}, 'Trash'), content, h('div', { class: 'trays' }, progressTray));
    await showTrash(content, folder, signal);
  } else {
    current = new FolderPage(context, folders, folder, bucket ? asked : folder.prefix);
    await current.start();
  }
}
