// @ts-check
// The orders of a folder, and the list from which the user chooses one.

import { h } from '../dom.js';

/** @typedef {import('./places.js').StoredFile & {taken?: string}} DatedFile */

const STORAGE_KEY = 'order';
const NATURAL = new Intl.Collator(undefined, { numeric: true });

/** Puts IMG_9 before IMG_10. @param {string} a @param {string} b */
export const compareNames = (a, b) => NATURAL.compare(a, b);

/** The file's own date, or else that of its upload, in milliseconds. @param {DatedFile} file */
export function modified(file) {
  const own = new Date(Number(file.metadata?.mtime) * 1000).getTime();
  return Number.isNaN(own) ? Date.parse(file.at) : own;
}

/** @param {DatedFile} file */
export const taken = (file) => (file.taken ? Date.parse(file.taken) : modified(file));

/** The label of each order, and the number by which it sorts before the name. @type {Record<string, [string, (file: DatedFile) => number]>} */
const ORDERS = {
  name: ['By name', () => 0],
  'taken-newest': ['By date taken, newest first', (file) => -taken(file)],
  'taken-oldest': ['By date taken, oldest first', taken],
  modified: ['By last change', (file) => -modified(file)],
  size: ['By size', (file) => -file.size],
};

/** @param {string} order */
export const isByDateTaken = (order) => order.startsWith('taken');

/** @template {DatedFile} T @param {T[]} files @param {string} order */
export function sorted(files, order) {
  // Without the extension, `photo.jpg` precedes `photo (2).jpg`.
  const ranked = files.map((file) => ({ file, rank: ORDERS[order][1](file), stem: file.key.replace(/\.[^./]*$/, '') }));
  ranked.sort((a, b) => a.rank - b.rank || compareNames(a.stem, b.stem) || compareNames(a.file.key, b.file.key));
  return ranked.map(({ file }) => file);
}

/** A list that starts with the last choice in this tab. @param {() => unknown} changed @returns {HTMLSelectElement} */
export function orderList(changed) {
  const saved = sessionStorage.getItem(STORAGE_KEY);
  const onchange = () => {
    sessionStorage.setItem(STORAGE_KEY, list.value);
    changed();
  };
  const list = h('select', { 'aria-label': 'Sort by', onchange },
    Object.entries(ORDERS).map(([value, [label]]) => h('option', { value, selected: value === saved }, label)));
  return list;
}
