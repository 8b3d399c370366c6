// @ts-check
// The contents of a folder or the results of a search, as a list or a grid that grows while the user scrolls.

import { h, icon, put } from '../dom.js';
import { ago, bytes, count, day, leaf } from '../format.js';
import { previewKind } from '../preview.js';
import { searchObjects } from '../search.js';
import { failed, waiting } from '../ui.js';
import { isFolder, parentOf } from './folders.js';
import { compareNames, isByDateTaken, modified, sorted, taken } from './order.js';
import { MAX_PAGE_SIZE } from './places.js';
import { ThumbnailLoader, hasThumbnail, isImage } from './thumbnails.js';

/** The number of entries that each step adds to the page. */
const STEP = 120;
/** The first thumbnails get this long before the rest of a large folder is listed. */
const HEAD_START_MS = 1500;
/** Beyond this, a folder is listed only as the user scrolls, and sorted as far as it is listed. */
const MAX_SORTED = 50_000;
const WEEK_MS = 7 * 86_400_000;

/** @typedef {import('./order.js').DatedFile} DatedFile */
/** @typedef {{place: import('./places.js').Place, prefix: string, search: string, order: string}} Source */

/**
 * @typedef {object} Handlers
 * @property {(file: DatedFile) => void} open
 * @property {() => Node} empty
 * @property {(key: string) => void} [showActions] Without it, entries cannot be selected.
 * @property {() => void} [selected] Called when the selection or the number of entries changes.
 * @property {() => Promise<Set<string>>} [shared] The paths to mark as shared.
 */

/** @param {DatedFile} file */
function symbolOf(file) {
  if (isImage(file.key)) return 'image';
  return ['audio', 'video'].includes(previewKind(file)[0] ?? '') ? 'play' : 'file';
}

/** Reorders a list. Entries that are in place stay untouched, and so keep the focus. @param {Element} list @param {Element[]} entries */
function arrange(list, entries) {
  const isPrefix = [...list.children].every((child, index) => child === entries[index]);
  if (isPrefix) list.append(...entries.slice(list.children.length));
  else list.replaceChildren(...entries);
}

export class Entries {
  /** All files that were listed, in order. @type {DatedFile[]} */
  files = [];
  /** @type {string[]} */
  #folders = [];
  #shown = STEP;
  /** @type {string | undefined} */
  #cursor;
  /** @type {Promise<void> | undefined} */
  #listing;
  /** @type {Set<string> | undefined} */
  #shared;
  /** @type {Map<string, HTMLElement>} */
  #elements = new Map();
  #notice = h('div', {});
  #folderList = h('ul', { 'aria-label': 'Folders' });
  #fileList = h('ul', { 'aria-label': 'Files' });
  #footer = h('div', {}, waiting(5));
  element = h('div', { class: 'entries' }, this.#notice, this.#folderList, this.#fileList, this.#footer);
  #end = new IntersectionObserver((changes) => changes.some((change) => change.isIntersecting) && this.#showMore(), { rootMargin: '600px' });

  /** @param {Source} source @param {Handlers} handlers @param {AbortSignal} signal */
  constructor(source, handlers, signal) {
    this.source = source;
    this.handlers = handlers;
    this.signal = signal;
    this.thumbnails = new ThumbnailLoader(signal, (name) => put(this.#notice, h('p', { class: 'quiet' },
      'Some files have no thumbnail, because the server lacks the package ', h('code', {}, name), '. Its administrator can install it.')));
    signal.addEventListener('abort', () => this.#end.disconnect());
  }

  /** @returns {HTMLInputElement[]} */
  get checkboxes() {
    return [...this.element.querySelectorAll('input')];
  }

  get selection() {
    return this.checkboxes.filter((box) => box.checked).map((box) => box.value);
  }

  get isComplete() {
    return !this.#cursor && this.#shown >= this.#listed;
  }

  get isMostlyPictures() {
    return this.files.filter(({ key }) => hasThumbnail(key)).length > this.#listed / 2;
  }

  get #listed() {
    return this.#folders.length + this.files.length;
  }

  /** Selects all shown entries, or none. @param {boolean} checked */
  selectAll(checked) {
    for (const box of this.checkboxes) box.checked = checked;
    this.handlers.selected?.();
  }

  /** Shows the first entries, and at least `wanted` of them. @param {number} [wanted] */
  async load(wanted = 0) {
    const { search, order } = this.source;
    [this.files, this.#folders, this.#cursor, this.#shown] = [[], [], undefined, Math.max(STEP, wanted)];
    await this.#attempt(async () => {
      [this.#shared] = await Promise.all([this.handlers.shared?.(), this.#listPage(STEP)]);
      // The server lists in the order of bytes. If that agrees with the wanted one so far, the first page can be shown.
      const isInOrder = order === 'name' && sorted(this.files, order).every((file, index) => file === this.files[index]);
      if (!search && (!isInOrder || wanted > STEP)) await this.#listRest();
    }, () => this.load(wanted));
    if (search || this.signal.aborted) return;
    if (this.#cursor) setTimeout(() => this.#attempt(() => this.#listRest(), () => this.#showMore()), HEAD_START_MS);
    if (isByDateTaken(order) && this.files.length) this.#readDates();
  }

  /** Renders after `work`, or shows its failure. @param {() => Promise<unknown>} work @param {() => unknown} again */
  async #attempt(work, again) {
    this.#end.disconnect();
    try {
      await work();
      if (!this.signal.aborted) this.#render();
    } catch (error) {
      if (!this.signal.aborted) put(this.#footer, failed(error, again));
    }
  }

  /** @param {number} limit */
  async #listPage(limit) {
    const { place, prefix, search } = this.source;
    const page = /** @type {import('./places.js').Listing} */ (await (search
      ? searchObjects(place.bucket ?? '', search, { prefix, cursor: this.#cursor, at: '', versions: '' }, this.signal)
      : place.list(prefix, this.#cursor, limit, this.signal)));
    const markers = page.items.map(({ key }) => key).filter((key) => isFolder(key) && key !== prefix);
    this.#folders.push(...page.prefixes, ...markers);
    this.files.push(...page.items.filter(({ key }) => !isFolder(key)));
    this.#cursor = page.next;
  }

  /** Lists the rest of a folder, or the next part of a search or of a very large folder. Callers share one run. */
  #listRest() {
    const list = async () => {
      while (this.#cursor) {
        await this.#listPage(MAX_PAGE_SIZE);
        if (this.source.search || this.#listed >= MAX_SORTED) return;
      }
    };
    this.#listing ??= list().finally(() => { this.#listing = undefined; });
    return this.#listing;
  }

  /** @returns {Promise<unknown>} */
  #showMore() {
    put(this.#footer, waiting(2));
    return this.#attempt(async () => {
      if (this.#listed < this.#shown + STEP) await this.#listRest();
      this.#shown += STEP;
    }, () => this.#showMore());
  }

  /** Until the dates have arrived, the files are in the order of their modification times. */
  async #readDates() {
    const { place, prefix } = this.source;
    const files = new Map(this.files.map((file) => [file.key, file]));
    const progress = this.#notice.appendChild(h('p', { class: 'quiet', role: 'status' }));
    let [after, found] = [/** @type {string | undefined} */ (undefined), 0];
    try {
      do {
        put(progress, `Reading the dates of the photos: ${count(found)} so far`);
        const page = await place.datesTaken(prefix, after, this.signal);
        for (const [name, date] of Object.entries(page.dates)) Object.assign(files.get(prefix + name) ?? {}, { taken: date });
        found += Object.keys(page.dates).length;
        after = page.next;
      } while (after);
      progress.remove();
      // The entries show their dates.
      const selection = new Set(this.selection);
      this.#elements.clear();
      this.#render();
      for (const box of this.checkboxes) box.checked = selection.has(box.value);
      this.handlers.selected?.();
    } catch (error) {
      put(progress, `The files are sorted by their last modification, because their dates cannot be read: ${/** @type {Error} */ (error).message}.`);
    }
  }

  #render() {
    this.files = sorted(this.files, this.source.order);
    this.#folders.sort(compareNames);
    const folders = this.#folders.slice(0, this.#shown);
    const cached = (/** @type {string} */ key, /** @type {() => HTMLElement} */ create) => {
      const element = this.#elements.get(key) ?? create();
      this.#elements.set(key, element);
      return element;
    };
    arrange(this.#folderList, folders.map((prefix) => cached(prefix, () => this.#folder(prefix))));
    arrange(this.#fileList, this.files.slice(0, this.#shown - folders.length).map((file) => cached(file.key, () => this.#file(file))));
    this.handlers.selected?.();
    if (this.isComplete) {
      put(this.#footer, !this.#listed && this.handlers.empty());
      return;
    }
    const isPartial = this.#cursor && this.#listed >= MAX_SORTED;
    put(this.#footer, h('button', { type: 'button', onclick: () => this.#showMore() }, 'Show more'),
      isPartial && h('p', { class: 'quiet' }, `Only the first ${count(this.#listed)} names of this folder are sorted.`));
    this.#end.observe(this.#footer);
  }

  /** @param {string} prefix */
  #folder(prefix) {
    return this.#entry(prefix, h('a', { class: 'open', href: this.source.place.folderUrl(prefix) }), 'folder', []);
  }

  /** @param {DatedFile} file */
  #file(file) {
    const opener = h('button', { class: 'open', type: 'button', onclick: () => this.handlers.open(file) });
    const time = isByDateTaken(this.source.order) ? taken(file) : modified(file);
    const isRecent = time <= Date.now() && time > Date.now() - WEEK_MS;
    const entry = this.#entry(file.key, opener, symbolOf(file), [bytes(file.size), isRecent ? ago(time) : day(time)]);
    entry.classList.toggle('video', previewKind(file)[0] === 'video');
    if (hasThumbnail(file.key)) this.thumbnails.add(entry, file);
    return entry;
  }

  /** @param {string} key @param {HTMLElement} opener @param {string} symbol @param {string[]} details */
  #entry(key, opener, symbol, details) {
    const [name, { showActions, selected }] = [leaf(key), this.handlers];
    const location = parentOf(key).slice(this.source.prefix.length, -1);
    const facts = [this.#shared?.has(`${this.source.place.bucket}/${key}`) && 'Shared', location && `in ${location}`, ...details].filter(Boolean).join(' · ');
    opener.title = name;
    put(opener, h('span', { class: 'thumb' }, icon(symbol)), h('span', { class: 'caption' }, h('span', {}, name), facts && h('small', {}, facts)));
    return h('li', { class: 'entry' },
      showActions && h('label', {}, h('input', { type: 'checkbox', value: key, 'aria-label': `Select ${name}`, onchange: selected })),
      opener,
      showActions && h('button', { class: 'plain', type: 'button', 'aria-label': `Actions for ${name}`, onclick: () => showActions(key) }, icon('more')));
  }
}
