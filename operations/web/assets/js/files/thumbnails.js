// @ts-check
// Loads the thumbnails that are on or near the screen. A camera's embedded preview comes first, and is replaced later.

import { h, put } from '../dom.js';
import { previewKind, thumbnailUrl } from '../preview.js';

/** @typedef {{file: import('./places.js').StoredFile, quick: boolean}} Job */

/** A browser has six connections to a host. The rest stay free for listings and previews. */
const CONCURRENT_REQUESTS = 4;
const LOOKAHEAD = '150px';
const IMAGES = /\.(jpe?g|png|gif|webp|bmp|hei[cf]|hif|avif|tiff?)$/i;

/** @param {string} key */
export const isImage = (key) => IMAGES.test(key);

/** @param {string} key */
export const hasThumbnail = (key) => isImage(key) || previewKind({ key })[0] === 'video';

export class ThumbnailLoader {
  /** The elements that have no final thumbnail or running request. @type {Map<Element, Job>} */
  #waiting = new Map();
  /** @type {Set<Element>} */
  #visible = new Set();
  #running = 0;
  #observer = new IntersectionObserver((changes) => {
    for (const { target, isIntersecting } of changes) this.#visible[isIntersecting ? 'add' : 'delete'](target);
    this.#startNext();
  }, { rootMargin: LOOKAHEAD });

  /** @param {AbortSignal} signal @param {(name: string) => void} onMissingPackage */
  constructor(signal, onMissingPackage) {
    this.onMissingPackage = onMissingPackage;
    this.signal = signal;
    signal.addEventListener('abort', () => this.#observer.disconnect());
  }

  /** Fills the `.thumb` in an element once that is visible. @param {Element} element @param {Job['file']} file */
  add(element, file) {
    this.#waiting.set(element, { file, quick: true });
    this.#observer.observe(element);
  }

  #startNext() {
    while (this.#running < CONCURRENT_REQUESTS && !this.signal.aborted) {
      const candidates = [...this.#visible].filter((element) => this.#waiting.has(element));
      const element = candidates.find((one) => this.#waiting.get(one)?.quick) ?? candidates[0];
      const job = this.#waiting.get(element);
      if (!job) return;
      this.#waiting.delete(element);
      this.#running += 1;
      // After a failure, the file keeps its icon.
      this.#load(element, job).catch(() => {}).finally(() => {
        this.#running -= 1;
        this.#startNext();
      });
    }
  }

  /** @param {Element} element @param {Job} job */
  async #load(element, { file, quick }) {
    const response = await fetch(thumbnailUrl(file, quick ? { quick } : {}), { signal: this.signal });
    if (!response.ok) return;
    const missing = response.headers.get('x-stead-missing-package');
    if (missing) this.onMissingPackage(missing);
    const kind = response.headers.get('x-stead-thumbnail') ?? '';
    // An embedded preview is better than a placeholder.
    if (!quick && kind !== 'decoded') return;
    const image = h('img', { src: URL.createObjectURL(await response.blob()), alt: '', data: { kind } });
    image.draggable = false;
    await image.decode().finally(() => URL.revokeObjectURL(image.src));
    put(element.querySelector('.thumb'), image);
    if (kind === 'embedded') this.#waiting.set(element, { file, quick: false });
  }
}
