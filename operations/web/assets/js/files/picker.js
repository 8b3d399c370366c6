// @ts-check
// The dialog that copies or moves files to a folder of the user's choice.

import { get, path, post, query } from '../api.js';
import { checkbox } from '../controls.js';
import { h, icon, put } from '../dom.js';
import { leaf, many } from '../format.js';
import { failed, form, toast } from '../ui.js';
import { exists, subject } from './actions.js';
import { isFolder, parentOf } from './folders.js';

/** @typedef {{bucket: string, prefix: string}} Place */
/** @typedef {Place & {name: string, owner?: string}} Root */
/** @typedef {{key: string, reason: string}} Skipped */

const MAX_LISTED_SKIPS = 20;

/** Browses the folders below some roots. While `place` is undefined, it lists the roots. */
class Picker {
  /** @param {string} verb @param {Root[]} roots @param {string[]} excluded Paths with their buckets. */
  constructor(verb, roots, excluded) {
    this.verb = verb;
    this.roots = roots;
    this.excluded = excluded;
    this.location = h('p', { role: 'status' });
    this.list = h('ul', { class: 'folder-list', tabindex: '-1', 'aria-label': 'Folders' });
    /** @type {Place | undefined} */
    this.place = undefined;
  }

  /** @param {string} name @param {Place | undefined} place @param {string} [symbol] */
  row(name, place, symbol = 'folder') {
    const onclick = () => {
      this.list.focus();
      this.open(place);
    };
    return h('li', {}, h('button', { type: 'button', onclick }, icon(symbol), name));
  }

  /** @param {Place | undefined} place */
  async open(place) {
    const root = place && this.roots.find((one) => one.bucket === place.bucket && place.prefix.startsWith(one.prefix));
    if (!root || !place) {
      this.place = undefined;
      put(this.location, 'Choose a folder.');
      put(this.list, this.roots.map((one) => this.row(one.owner ? `${one.name} from ${one.owner}` : one.name, one)));
      return;
    }
    const { bucket, prefix } = place;
    // A new object for each visit lets an earlier listing see that it is outdated.
    this.place = { bucket, prefix };
    const names = [root.name, ...prefix.slice(root.prefix.length).split('/').slice(0, -1)];
    put(this.location, `${this.verb} to `, h('strong', {}, names.join(' / ')));
    put(this.list,
      this.roots.length > 1 && this.row('All folders', undefined, 'users'),
      prefix !== root.prefix && this.row('Parent folder', { bucket, prefix: parentOf(prefix) }, 'back'));
    await this.addFolders(this.place).catch((error) => this.list.append(h('li', {}, failed(error))));
  }

  /** @param {Place} place */
  async addFolders(place) {
    const { bucket } = place;
    let cursor;
    do {
      /** @type {{prefixes: string[], next?: string}} */
      const page = await get(path('objects', bucket) + query({ prefix: place.prefix, delimiter: '/', cursor, limit: 1000 }));
      if (this.place !== place || !this.list.isConnected) return;
      const offered = page.prefixes.filter((prefix) => !this.excluded.includes(`${bucket}/${prefix}`));
      this.list.append(...offered.map((prefix) => this.row(leaf(prefix), { bucket, prefix })));
      cursor = page.next;
    } while (cursor);
  }
}

/** The first free key of the form "name (2).txt". @param {string} bucket @param {string} key */
async function duplicateKey(bucket, key) {
  const name = leaf(key);
  const extension = name.lastIndexOf('.') > 0 ? name.slice(name.lastIndexOf('.')) : '';
  const suffix = isFolder(key) ? '/' : extension;
  const stem = key.slice(0, key.length - suffix.length);
  let number = 2;
  while (await exists(bucket, `${stem} (${number})${suffix}`)) number += 1;
  return `${stem} (${number})${suffix}`;
}

/** Copies or moves a selection. After a failure, it can be submitted again for the remaining items. */
class TransferDialog {
  #progress = h('p', { role: 'status' });
  #skipList = h('ul', {});
  #mergeOption = h('div', { hidden: true }, checkbox('Merge with what is already there, without replacing files', 'merge'));
  #files = 0;
  #lastKey = '';
  /** @type {Promise<unknown> | undefined} */
  #running;

  /** @param {'Copy' | 'Move'} verb @param {string} bucket @param {string[]} keys @param {Root[]} roots @param {(key: string) => unknown} done */
  constructor(verb, bucket, keys, roots, done) {
    this.isMove = verb === 'Move';
    this.bucket = bucket;
    this.name = subject(keys);
    this.picker = new Picker(verb, roots, keys.map((key) => `${bucket}/${key}`));
    // Search results can contain a folder and its contents.
    const folders = keys.filter(isFolder);
    this.pending = new Set(keys.filter((key) => !folders.some((folder) => key !== folder && key.startsWith(folder))));
    const fields = [this.picker.location, this.picker.list, this.#mergeOption, this.#progress, this.#skipList];
    /** @type {HTMLDialogElement} */
    this.box = form(`${verb} ${this.name}`, fields, `${verb} here`, (/** @type {object} */ values) => {
      this.#running = this.submit('merge' in values);
      return this.#running;
    });
    this.box.addEventListener('close', async () => {
      await Promise.allSettled([this.#running]);
      if (this.#lastKey) done(this.#lastKey);
    });
  }

  /** @param {boolean} merge */
  async submit(merge) {
    const { bucket, isMove, pending } = this;
    const { place } = this.picker;
    const isThere = (/** @type {string} */ key) => place?.bucket === bucket && place.prefix === parentOf(key);
    if (!place || (isMove && [...pending].every(isThere))) throw new Error('choose another folder');
    put(this.#skipList);
    let skipped = 0;
    for (const from of pending) {
      this.stopIfClosed();
      let to = place.prefix + from.slice(parentOf(from).length);
      let left = 0;
      if (isMove && place.bucket === bucket) {
        if (to !== from) await post(path('move'), { bucket, from, to });
        this.#lastKey = to;
      } else {
        if (isThere(from)) to = await duplicateKey(bucket, from);
        // Even a failed transfer can change the open folder.
        this.#lastKey = to;
        left = await this.transfer({ bucket, from, to_bucket: place.bucket, to, delete_source: isMove, merge });
      }
      skipped += left;
      if (!left) pending.delete(from);
    }
    if (skipped) throw new Error(`${many(skipped, 'item')} skipped, and left in the original folder`);
    toast(`${isMove ? 'Moved' : 'Copied'} ${this.name}`);
  }

  stopIfClosed() {
    if (this.box.open) return;
    toast(`Stopped after a part of ${this.name}`, { bad: true, next: 'The rest is still in the original folder.' });
    throw new Error('cancelled');
  }

  /** Requests every page of one transfer, and returns the number of skipped entries. @param {object} request */
  async transfer(request) {
    let skipped = 0;
    let cursor;
    do {
      this.stopIfClosed();
      /** @type {{files: number, skipped: Skipped[], next?: string}} */
      const page = await post(path('transfer'), { ...request, cursor }).catch((error) => {
        this.#mergeOption.hidden = false;
        throw error;
      });
      this.#files += page.files;
      put(this.#progress, `${many(this.#files, 'file')} ${this.isMove ? 'moved' : 'copied'}`);
      const listed = page.skipped.slice(0, MAX_LISTED_SKIPS - this.#skipList.childElementCount);
      this.#skipList.append(...listed.map(({ key, reason }) => h('li', {}, `${leaf(key)}: ${reason}`)));
      skipped += page.skipped.length;
      cursor = page.next;
    } while (cursor);
    return skipped;
  }
}

/**
 * Asks for a destination, and copies or moves the keys there.
 * @param {'Copy' | 'Move'} verb
 * @param {string} bucket
 * @param {string[]} keys Files and folders.
 * @param {Root[]} roots The folders that the user may write to.
 * @param {(key: string) => unknown} done Receives the last new key, if anything may have changed.
 */
export function transfer(verb, bucket, keys, roots, done) {
  const { picker } = new TransferDialog(verb, bucket, keys, roots, done);
  picker.open({ bucket, prefix: parentOf(keys[0]) });
}
