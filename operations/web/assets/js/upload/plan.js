// @ts-check
// Decides what to send: it skips the files that are already there, and asks about names that clash.

import { h } from '../dom.js';
import { parentOf } from '../files/folders.js';
import { count, leaf, many } from '../format.js';
import { dialog } from '../ui.js';
import { isIdentical } from './transfer.js';

/** @typedef {import('./transfer.js').Transfer} Transfer */
/** @typedef {import('../files/places.js').StoredFile} StoredFile */
/** @typedef {{signal: AbortSignal, retrying: <T>(work: () => Promise<T>) => Promise<T>, onChecked: (files: number) => void}} Control */

/** The key of a file that keeps both: `photo (2).jpg`. @param {string} key @param {number} number */
export const numbered = (key, number) => key.replace(/(?<=[^/])(\.[^./]+)?$/, ` (${number})$&`);

/** @param {string} key */
const unnumbered = (key) => key.replace(/(?: \(\d+\))+(\.[^./]+)?$/, '$1');

/** The longest start that keys of one folder share with each other and with their numbered forms. @param {string[]} keys */
function commonStart(keys) {
  const stems = keys.map((key) => unnumbered(key).replace(/(?<=[^/])\.[^./]+$/, ''));
  const start = stems.reduce((shared, stem) => {
    while (!stem.startsWith(shared)) shared = shared.slice(0, -1);
    return shared;
  });
  // Half of a surrogate pair cannot be encoded.
  return start.replace(/[\ud800-\udbff]$/, '');
}

/** @template T @param {T[]} items @param {(item: T) => string} keyOf */
function groupBy(items, keyOf) {
  /** @type {Map<string, T[]>} */
  const groups = new Map();
  for (const item of items) {
    const group = groups.get(keyOf(item)) ?? [];
    group.push(item);
    groups.set(keyOf(item), group);
  }
  return groups;
}

/** The stored files whose names can clash with these. @param {Transfer[]} transfers @param {Control} control */
async function listNeighbours(transfers, { signal, retrying }) {
  /** @type {StoredFile[]} */
  const stored = [];
  for (const keys of groupBy(transfers.map(({ key }) => key), parentOf).values()) {
    const prefix = commonStart(keys);
    /** @type {string | undefined} */
    let cursor;
    do {
      const page = await retrying(() => transfers[0].place.list(prefix, cursor, undefined, signal));
      stored.push(...page.items);
      cursor = page.next;
    } while (cursor);
  }
  return stored;
}

/** Resolves to the label of the chosen button, or to an empty string. @param {Transfer[]} clashes @param {boolean} mayReplace @returns {Promise<string>} */
function askAbout(clashes, mayReplace) {
  const distinct = [...new Set(clashes.map(({ key }) => leaf(key)))];
  const title = distinct.length === 1 ? `The name ${distinct[0]} is taken` : `${count(distinct.length)} names are taken`;
  const names = distinct.slice(0, 5).join(', ') + (distinct.length > 5 ? ', …' : '');
  const buttons = ['Skip', mayReplace && 'Replace', 'Keep both'].map((label) =>
    label && h('button', { type: 'button', class: label === 'Keep both' && 'primary', onclick: () => box.close(label) }, label));
  const box = dialog(title, h('div', {}, distinct.length > 1 && h('p', {}, names),
    h('p', {}, `${many(clashes.length, 'file has', 'files have')} the name of another file in the folder or in this upload.`),
    mayReplace && h('p', {}, 'A replaced file stays available under Versions for a limited time.')), buttons);
  return new Promise((resolve) => { box.addEventListener('close', () => resolve(box.returnValue)); });
}

/**
 * Returns the transfers to make, and the number of files that are already there.
 * @param {Transfer[]} chosen All have the same place.
 * @param {Control} control
 */
export async function plan(chosen, control) {
  const stored = await listNeighbours(chosen, control);
  const [etags, variants] = [new Map(stored.map(({ key, etag }) => [key, etag])), groupBy(stored, ({ key }) => unnumbered(key))];
  /** @type {[Transfer[], Transfer[], Set<string>, Set<string>]} */
  const [transfers, clashes, taken, matched] = [[], [], new Set(etags.keys()), new Set()];
  /** An earlier attempt may have stored the file under a numbered name. @param {Transfer} transfer */
  const findCopy = async ({ key, file }) => {
    for (const other of variants.get(unnumbered(key)) ?? []) {
      // Files with two different numbers are both wanted, even if they are equal.
      const mayBeCopy = other.key === key || !chosenKeys.has(other.key);
      // A file that cannot be compared counts as different. If it cannot be read, its transfer reports that.
      if (mayBeCopy && await control.retrying(() => isIdentical(other, file, control.signal)).catch(() => false)) return other.key;
    }
    return undefined;
  };
  const chosenKeys = new Set(chosen.map(({ key }) => key));
  for (const [index, transfer] of chosen.entries()) {
    control.signal.throwIfAborted();
    control.onChecked(index);
    const copy = await findCopy(transfer);
    if (copy) matched.add(copy);
    else (taken.has(transfer.key) ? clashes : transfers).push(transfer);
    taken.add(transfer.key);
  }
  const present = chosen.length - transfers.length - clashes.length;
  // No file of this upload replaces another.
  const isReplaceable = (/** @type {Transfer} */ { place, key }) => Boolean(place.bucket) && etags.has(key) && !matched.has(key);
  const choice = clashes.length ? await askAbout(clashes, clashes.some(isReplaceable)) : 'Skip';
  if (!choice) return { transfers: [], present: 0 };
  for (const clash of choice === 'Skip' ? [] : clashes) {
    if (choice === 'Replace' && isReplaceable(clash)) {
      transfers.push({ ...clash, replaces: etags.get(clash.key) });
      matched.add(clash.key);
    } else {
      let number = 2;
      while (taken.has(numbered(clash.key, number))) number += 1;
      taken.add(numbered(clash.key, number));
      transfers.push({ ...clash, key: numbered(clash.key, number) });
    }
  }
  return { transfers, present };
}
