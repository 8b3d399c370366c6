// @ts-check
// The helpers that a module's page receives. Its script lives in another crate, so it cannot import them by path.

import * as api from './api.js';
import { line } from './chart.js';
import * as controls from './controls.js';
import * as dom from './dom.js';
import * as format from './format.js';
import * as passkeys from './passkeys.js';
import * as sharing from './sharing.js';
import * as ui from './ui.js';

// Few pages need these, so they load on demand.
const loadConfig = () => import('./config.js');
const loadHits = () => import('./hits.js');
const loadLosses = () => import('./losses.js');
const loadSchedule = () => import('./schedule.js');
const loadScreen = () => import('./screen.js');

export const kit = { ...api, ...controls, ...dom, ...format, ...passkeys, ...sharing, ...ui, line, loadConfig, loadHits, loadLosses, loadSchedule, loadScreen };

/**
 * @typedef {Record<'user' | 'access_key' | 'tenant', string> & Record<'administrator' | 'may_monitor' | 'may_operate' |
 *   'may_manage_cluster' | 'has_account' | 'has_folders' | 'only_folders' | 'may_share' | 'read_only', boolean>} Session
 */

/**
 * The argument of a page's default export.
 * @typedef {object} PageContext
 * @property {HTMLElement} root The element to render into.
 * @property {AbortSignal} signal Fires when the user leaves the page.
 * @property {URLSearchParams} params The query of the page's URL.
 * @property {Session} me The signed-in user.
 * @property {(url: string) => Promise<void>} go Opens another page of the console.
 * @property {(text: string) => void} title Sets the window's title.
 * @property {typeof kit} kit
 */
