// @ts-check
// The ways to choose files for an upload: buttons and drops.

import { notice } from '../controls.js';
import { h, icon } from '../dom.js';
import { attempt } from '../ui.js';
import { INTERRUPTED, isUploading } from './queue.js';

/** @typedef {import('./queue.js').Upload} Upload */

/** The files of a drop, with those in its folders. @param {DataTransfer} transfer @returns {Promise<Upload[]>} */
async function dropped(transfer) {
  const entries = [...transfer.items].map((item) => item.webkitGetAsEntry?.()).filter(Boolean);
  if (!entries.some((entry) => entry?.isDirectory)) return [...transfer.files].map((file) => ({ file, name: file.name }));
  /** @type {Upload[]} */
  const found = [];
  const walk = async (/** @type {any} */ entry) => {
    if (entry.isFile) {
      const file = await new Promise((resolve, reject) => { entry.file(resolve, reject); });
      found.push({ file, name: entry.fullPath.replace(/^\//, '') });
      return;
    }
    const reader = entry.createReader();
    for (;;) {
      const batch = await new Promise((resolve, reject) => { reader.readEntries(resolve, reject); });
      if (!batch.length) return;
      for (const inner of batch) await walk(inner);
    }
  };
  for (const entry of entries) await walk(entry);
  return found;
}

/**
 * @param {HTMLElement} target Highlighted during a drag.
 * @param {AbortSignal} signal
 * @param {() => boolean} isWritable
 * @param {(files: Upload[]) => unknown} upload
 */
export function acceptDrops(target, signal, isWritable, upload) {
  document.addEventListener('dragover', (event) => {
    if (!isWritable() || !event.dataTransfer?.types.includes('Files')) return;
    event.preventDefault();
    target.classList.add('drop');
  }, { signal });
  document.addEventListener('dragleave', (event) => event.relatedTarget || target.classList.remove('drop'), { signal });
  document.addEventListener('drop', (event) => {
    event.preventDefault();
    target.classList.remove('drop');
    const { dataTransfer } = event;
    if (dataTransfer && isWritable()) attempt(async () => upload(await dropped(dataTransfer)));
  }, { signal });
}

/** The buttons for files and for a folder. @param {(files: Upload[]) => unknown} upload */
export function uploadButtons(upload) {
  return [false, true].map((webkitdirectory) => {
    const onchange = () => {
      upload([...input.files].map((file) => ({ file, name: file.webkitRelativePath || file.name })));
      input.value = '';
    };
    const input = h('input', { type: 'file', multiple: true, webkitdirectory, hidden: true, onchange });
    const label = webkitdirectory ? 'Upload folder' : 'Upload files';
    return [input, h('button', { type: 'button', class: !webkitdirectory && 'primary', onclick: () => input.click() }, icon('upload'), label)];
  });
}

/** Explains how to continue an upload that a reload has ended. A page cannot reopen the user's files by itself. @param {AbortSignal} signal */
export function interruptedNote(signal) {
  const progress = sessionStorage.getItem(INTERRUPTED);
  if (!progress || isUploading()) return null;
  const dismiss = () => {
    sessionStorage.removeItem(INTERRUPTED);
    note.remove();
  };
  const note = notice('warn', `An upload stopped after ${progress}. To continue it, choose the same files for the same folder again. Those that have arrived are skipped.`,
    h('button', { type: 'button', class: 'small', onclick: dismiss }, 'Dismiss'));
  addEventListener('uploads-ended', () => note.remove(), { signal });
  return note;
}
