// @ts-check
// The helpers that a module's page receives. Its script lives in another crate, so it cannot import them by path.

import * as api from './api.js';
import { line } from './chart.js';
import * as dom from './dom.js';
import * as format from './format.js';
import * as ui from './ui.js';

export const kit = { ...api, ...dom, ...format, ...ui, line };

/**
 * The argument of a page's default export.
 * @typedef {object} PageContext
 * @property {HTMLElement} root The element to render into.
 * @property {AbortSignal} signal Fires when the user leaves the page.
 * @property {URLSearchParams} params The query of the page's URL.
 * @property {{user: string, administrator: boolean, may_monitor: boolean, may_operate: boolean, read_only: boolean}} me The signed-in user.
 * @property {(url: string) => Promise<void>} go Opens another page of the console.
 * @property {(text: string) => void} title Sets the window's title.
 * @property {typeof kit} kit
 */
