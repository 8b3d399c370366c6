// @ts-check
// The one queue of a tab. It outlasts page changes, waits through outages, and shows its progress in a tray.

import { holdPage, session } from '../api.js';
import { h, icon, put } from '../dom.js';
import { bytes, count, leaf, many } from '../format.js';
import { toast } from '../ui.js';
import { numbered, plan } from './plan.js';
import { find, isIdentical, isTemporary, store } from './transfer.js';

/** @typedef {import('./transfer.js').Transfer} Transfer */
/** @typedef {{file: File, name: string}} Upload A file, and its path below the destination. */
/** @typedef {Error & {status?: number, code?: string}} Problem */

const CONCURRENT_FILES = 3;
const MAX_BACKOFF_MS = 5000;
/** The attempts for a file that fails although the node responds. */
const MAX_ATTEMPTS = 6;
const REFRESH_MS = 250;
const LISTED_FAILURES = 100;
const DISK_FULL = 'STEAD-0050';
/** Survives a reload, which ends the queue. */
export const INTERRUPTED = 'interrupted-upload';

/** The API's messages about space are for administrators. @param {Problem} error */
function reasonOf(error) {
  if (error.code === DISK_FULL) return 'the disk is full. Ask an administrator for more space.';
  if (error instanceof DOMException) return 'the file cannot be read. It may have been moved or changed.';
  if (!error.message.startsWith('quota exceeded')) return error.message;

  const abort = error.message.includes('unfinished uploads') ? ' choose Unfinished uploads in My files and abort them,' : '';
  return `the storage quota would be exceeded. Delete files,${abort} or ask an administrator to raise it.`;
}

/** @type {Queue | undefined} */
let active;

class Queue {
  #stop = new AbortController();
  /** @type {Transfer[]} */
  #pending = [];
  /** The bytes sent of each running transfer. @type {Map<Transfer, number>} */
  #running = new Map();
  /** @type {{transfer: Transfer, error: Problem}[]} */
  #failures = [];
  /** The selections that are being checked or wait for an answer. */
  #plans = 0;
  #planning = Promise.resolve();
  #checked = '';
  #totals = { files: 0, bytes: 0, endedBytes: 0, storedFiles: 0, storedBytes: 0, present: 0, renamed: 0 };
  /** The reason for the current wait. @type {Problem | undefined} */
  #outage;
  #bar = h('progress', { 'aria-label': 'Upload' });
  #text = h('span', { class: 'grow' });
  #signIn = h('a', { href: '/signin', target: '_blank', hidden: true }, 'Sign in');
  #tray = h('div', { class: 'tray upload-tray' }, h('div', { class: 'row' }, icon('upload'), this.#text, this.#signIn,
    h('button', { type: 'button', class: 'small', onclick: () => this.#stop.abort() }, 'Cancel')), this.#bar);
  #finish = () => {};
  /** Resolves when the queue has ended. */
  done = new Promise((resolve) => { this.#finish = () => resolve(undefined); });

  constructor() {
    const [timer, release] = [setInterval(() => this.#show(), REFRESH_MS), holdPage()];
    const confirmLeaving = (/** @type {Event} */ event) => event.preventDefault();
    addEventListener('beforeunload', confirmLeaving);
    // A phone suspends the page when its screen turns off. The browser may refuse the lock.
    const wakeLock = navigator.wakeLock?.request('screen').catch(() => undefined);
    document.body.append(this.#tray);
    this.done.then(async () => {
      clearInterval(timer);
      release();
      removeEventListener('beforeunload', confirmLeaving);
      this.#tray.remove();
      sessionStorage.removeItem(INTERRUPTED);
      await (await wakeLock)?.release();
    });
  }

  /** Selections are planned in turn, so that only one question is open. @param {Transfer[]} chosen @param {typeof plan} [decide] */
  add(chosen, decide = plan) {
    this.#plans += 1;
    const onChecked = (/** @type {number} */ files) => { this.#checked = `${count(files)} of ${count(chosen.length)}`; };
    this.#planning = this.#planning.then(async () => {
      try {
        const { transfers, present } = await decide(chosen, { signal: this.#stop.signal, retrying: (work) => this.#retrying(work), onChecked });
        this.#pending = this.#pending.concat(transfers);
        this.#totals.present += present;
        this.#totals.files += transfers.length;
        this.#totals.bytes += transfers.reduce((sum, { file }) => sum + file.size, 0);
      } catch (error) {
        if (!this.#stop.signal.aborted) toast(`Cannot upload: ${reasonOf(/** @type {Problem} */ (error))}`, { bad: true, stays: true });
      }
      this.#plans -= 1;
      this.#advance();
    });
    this.#show();
  }

  #advance() {
    if (this.#stop.signal.aborted) this.#pending = [];
    while (this.#running.size < CONCURRENT_FILES && this.#pending.length) {
      const transfer = /** @type {Transfer} */ (this.#pending.shift());
      this.#running.set(transfer, 0);
      this.#storeOnce(transfer).then(() => {
        this.#totals.storedFiles += 1;
        this.#totals.storedBytes += transfer.file.size;
      }, (error) => this.#stop.signal.aborted || this.#failures.push({ transfer, error })).then(() => {
        this.#totals.endedBytes += transfer.file.size;
        this.#running.delete(transfer);
        this.#advance();
      });
    }
    if (this.#running.size || this.#plans) return;
    active = undefined;
    this.#finish();
    this.#report();
  }

  /** @param {number} attempt */
  async #backOff(attempt) {
    await new Promise((resolve) => { setTimeout(resolve, Math.min(250 * 2 ** attempt, MAX_BACKOFF_MS)); });
    this.#stop.signal.throwIfAborted();
  }

  /** Repeats a read until the node answers it. @template T @param {() => Promise<T>} work @returns {Promise<T>} */
  async #retrying(work) {
    for (let attempt = 0; ; attempt += 1) {
      try {
        const result = await work();
        this.#outage = undefined;
        return result;
      } catch (error) {
        if (!isTemporary(error)) throw error;
        this.#outage = /** @type {Problem} */ (error);
      }
      await this.#backOff(attempt);
    }
  }

  /** A request can store the file although its response is lost, so each failure is followed by a look. @param {Transfer} transfer */
  async #storeOnce(transfer) {
    const { signal } = this.#stop;
    const onProgress = (/** @type {number} */ sent) => { this.#running.set(transfer, sent); };
    const original = transfer.key;
    for (let [attempt, number] = [1, 2]; ;) {
      /** @type {Problem | undefined} */
      const error = await store(transfer, { signal, onProgress }).then(() => undefined, (failure) => failure);
      if (!error) break;
      // The file to replace may be gone, or a sign-in in another tab may have changed the session's token.
      const mayBeOutdated = [404, 412, 500].includes(error.status ?? 0) || (error.status === 403 && attempt === 1);
      if (signal.aborted || !(mayBeOutdated || isTemporary(error))) throw error;
      const stored = await this.#retrying(() => find(transfer.place, transfer.key, signal));
      if (stored && await this.#retrying(() => isIdentical(stored, transfer.file, signal))) break;
      if (stored?.etag !== transfer.replaces) transfer.replaces = undefined;
      if (stored && !transfer.replaces) {
        // Someone else has taken the name since the plan. Both files are kept.
        transfer.key = numbered(original, number++);
        continue;
      }
      // A browser reports a file that it cannot read as a lost connection.
      await transfer.file.slice(0, 1).arrayBuffer();
      if (attempt === MAX_ATTEMPTS) throw error;
      await this.#backOff(attempt++);
      if (transfer.place.bucket) await session().catch(() => {});
    }
    this.#totals.renamed += Number(transfer.key !== original);
  }

  #show() {
    const { files, bytes: size, endedBytes, storedFiles } = this.#totals;
    const sent = endedBytes + [...this.#running.values()].reduce((sum, one) => sum + one, 0);
    const progress = `${count(storedFiles)} of ${many(files, 'file')}`;
    const needsSignIn = this.#outage?.status === 401;
    this.#signIn.hidden = !needsSignIn;
    if (needsSignIn) put(this.#text, `Paused at ${progress}. Your session has ended; the upload continues once you sign in again.`);
    else if (this.#outage) put(this.#text, `Waiting for the connection, at ${progress}. The upload continues by itself.`);
    else put(this.#text, files ? `Uploading: ${progress} · ${bytes(sent)} of ${bytes(size)}` : `Checking the files: ${this.#checked}`);
    Object.assign(this.#bar, { max: Math.max(1, size), value: sent });
    if (files) sessionStorage.setItem(INTERRUPTED, progress);
  }

  #report() {
    const { storedFiles, storedBytes, present, renamed } = this.#totals;
    const [stored, failures] = [`${many(storedFiles, 'file')} uploaded`, this.#failures];
    const next = [present && `${many(present, 'file was', 'files were')} already there.`,
      renamed && `${many(renamed, 'file')} got a number, because another upload took the name.`].filter(Boolean).join(' ');
    if (this.#stop.signal.aborted) toast(`Upload cancelled; ${stored}`, { bad: true, next });
    else if (failures.length) {
      const retry = (/** @type {Event} */ event) => {
        /** @type {Element} */ (event.target).closest('.toast')?.remove();
        enqueue(failures.map(({ transfer }) => transfer), async (transfers) => ({ transfers, present: 0 }));
      };
      const lines = failures.slice(0, LISTED_FAILURES).map(({ transfer, error }) => h('li', {}, `${leaf(transfer.key)}: ${reasonOf(error)}`));
      const action = [h('ul', { class: 'listing', tabindex: '0' }, lines), h('button', { type: 'button', class: 'small', onclick: retry }, 'Retry')];
      // The user may have left a long upload alone, so the failures stay until they are dismissed.
      toast(`${stored}, ${many(failures.length, 'file')} failed`, { bad: true, next, action, stays: true });
    } else if (storedFiles || present) toast(`${stored}, ${bytes(storedBytes)}`, { next, stays: storedFiles + present > LISTED_FAILURES });
    dispatchEvent(new Event('uploads-ended'));
  }
}

/** @param {Transfer[]} transfers @param {typeof plan} [decide] */
function enqueue(transfers, decide) {
  if (!transfers.length) return;
  active ??= new Queue();
  active.add(transfers, decide);
}

/**
 * Adds files to the queue. The window gets the event `uploads-ended` when the queue is empty.
 * @param {import('../files/places.js').Place} place
 * @param {string} prefix
 * @param {Upload[]} uploads
 */
export function upload(place, prefix, uploads) {
  enqueue(uploads.map(({ file, name }) => ({ place, key: prefix + name, file })));
}

export const isUploading = () => active !== undefined;
