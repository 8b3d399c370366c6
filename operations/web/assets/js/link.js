// @ts-check
// The page of a link to a folder. It replaces the server's plain list with the grid of My files.

import { holdPage } from './api.js';
import { h, icon, put } from './dom.js';
import { Entries } from './files/entries.js';
import { orderList } from './files/order.js';
import { behindLink } from './files/places.js';
import { view } from './files/viewer.js';
import { empty } from './ui.js';
import { acceptDrops, interruptedNote, uploadButtons } from './upload/choose.js';
import { upload } from './upload/queue.js';

const folder = /** @type {HTMLElement} */ (document.getElementById('folder'));
const { base = '', uploads } = folder.dataset;
const [place, prefix] = [behindLink(base), decodeURIComponent(location.pathname.slice(base.length + 1))];
const { signal } = new AbortController();
const list = h('div', {});
const order = orderList(() => load());
let request = new AbortController();

async function load() {
  request.abort();
  request = new AbortController();
  /** @type {Entries} */
  const entries = new Entries({ place, prefix, search: '', order: order.value }, {
    open: (file) => view(entries.files, entries.files.indexOf(file), signal),
    empty: () => empty('folder', 'This folder is empty'),
  }, request.signal);
  await entries.load();
  entries.element.classList.toggle('grid', entries.isMostlyPictures);
  if (!entries.signal.aborted) put(list, entries.element);
}

// A visitor has no session to renew.
holdPage();
await new Promise((resolve) => {
  document.head.append(h('link', { rel: 'stylesheet', href: new URL('../style.css', import.meta.url).href, onload: resolve, onerror: resolve }));
});
document.querySelector('style')?.remove();
document.body.classList.add('visitor');
document.body.append(h('div', { id: 'status', role: 'status', class: 'unseen' }), h('div', { id: 'toasts', role: 'region', 'aria-label': 'Messages' }));
const send = (/** @type {import('./upload/queue.js').Upload[]} */ files) => upload(place, prefix, files);
const downloadAll = /** @type {HTMLElement} */ (document.querySelector('a.button'));
downloadAll.prepend(icon('download'));
downloadAll.parentElement?.classList.add('row');
downloadAll.after(...(uploads === 'true' ? uploadButtons(send).flat() : []));
put(folder, h('div', { class: 'stack' }, interruptedNote(signal), h('section', { class: 'card', 'aria-label': 'Contents' }, h('div', { class: 'row file-tools' }, order), list)));
acceptDrops(folder, signal, () => uploads === 'true', send);
addEventListener('uploads-ended', load);
await load();
