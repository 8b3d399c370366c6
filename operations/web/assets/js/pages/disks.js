// @ts-check
// The Disks page: this node's disks, and the failures that its data survives.

import { get, path } from '../api.js';
import { badge, notice } from '../controls.js';
import { h, put } from '../dom.js';
import { bytes, many } from '../format.js';
import { capital, card, failed, table } from '../ui.js';

/**
 * @typedef {{path: string, role: keyof typeof ROLES, state: keyof typeof STATES, problem: string | null, devices: string[],
 *   free_bytes: number, total_bytes: number, has_log: boolean, can_lose: boolean, is_on_system_disk: boolean}} Disk
 * @typedef {{disks: Disk[], parity: number, survives: number | null, unprotected_blocks: number, usable_free_bytes: number,
 *   rebuild_percent: number | null}} Pool
 * @typedef {{name: string, verdict: keyof typeof VERDICTS, message: string, next?: string}} Check
 */

const REFRESH_MS = 3000;
const SMART_REFRESH_MS = 60000;
const ROLES = { system: 'Data directory', pool: 'Pool disk' };
const STATES = /** @type {const} */ ({ online: 'on', draining: 'warn', offline: 'bad', stalled: 'bad', failed: 'bad' });
const VERDICTS = /** @type {const} */ ({ ok: ['Passed', 'on'], warn: ['Warning', 'warn'], fail: ['Failing', 'bad'] });

/** @param {string} text */
const detail = (text) => h('div', { class: 'quiet' }, text);

/** @param {Pool} pool */
function tolerance({ parity, survives }) {
  if (!parity) return notice('warn', ['This node has no parity. To protect it, run ', h('code', {}, 'stead disk add PATH --parity 1'), '.']);
  if (survives === null) return notice('info', 'The blocks have not been checked yet.');
  if (!survives) return notice('bad', 'A disk failure can now lose data on this node.');
  return notice(survives < parity ? 'warn' : 'info', `All data on this node survives the failure of any ${many(survives, 'disk')}.`);
}

/** @param {Pool} pool */
function protection(pool) {
  const percent = pool.rebuild_percent;
  return h('div', { class: 'stack' }, tolerance(pool),
    h('p', {}, `Parity ${pool.parity}. About ${bytes(pool.usable_free_bytes)} of usable space is free.`),
    pool.unprotected_blocks > 0 && h('p', {}, `Not fully protected: ${many(pool.unprotected_blocks, 'block')}.`),
    percent !== null && h('div', {}, detail(`Checking and rebuilding: ${percent}%`), h('progress', { max: 100, value: percent, 'aria-label': 'Rebuild progress' })));
}

/** @param {Disk} disk */
function usage(disk) {
  if (!disk.total_bytes) return 'Unknown';
  const used = disk.total_bytes - disk.free_bytes;
  return [h('progress', { max: disk.total_bytes, value: used, 'aria-label': `Usage of ${disk.path}` }), detail(`${bytes(used)} of ${bytes(disk.total_bytes)}`)];
}

/** @param {Pool} pool @param {Disk} disk */
function dataIfLost(pool, disk) {
  if (disk.can_lose) return [badge('Safe', 'on'), disk.role === 'system' && detail('Restart with stead up --from-disk')];
  return pool.parity && pool.survives === null ? 'Not checked yet' : 'Needs another node or a backup';
}

/** @param {Pool} pool */
function diskTable(pool) {
  return table(['Disk', 'Devices', 'State', 'Usage', 'Data if lost'], pool.disks.map((disk) => [
    [h('strong', { class: 'cid' }, disk.path), detail(ROLES[disk.role]), disk.has_log && detail('Has the log and the keys'),
      disk.is_on_system_disk && detail('On the system disk: its blocks go to the data directory')],
    disk.devices.join(', '),
    [badge(capital(disk.state), STATES[disk.state]), disk.problem && detail(capital(disk.problem))],
    usage(disk),
    dataIfLost(pool, disk),
  ]));
}

/**
 * SMART describes devices, and one directory can span several, so it has its own table.
 * @param {Check[]} checks
 */
function smartTable(checks) {
  const rows = checks.filter(({ name }) => /^smart( |$)/.test(name)).map(({ name, verdict, message, next }) => {
    const [label, style] = VERDICTS[verdict];
    return [name.slice('smart '.length) || 'All devices', badge(label, style), [capital(message), next && detail(capital(next))]];
  });
  if (rows.length) return table(['Device', 'State', 'Details'], rows);
  return h('p', {}, 'No SMART results. Install smartmontools, and run ', h('code', {}, 'stead config set smart.enabled true'), '.');
}

/**
 * Keeps an element up to date with a route. It redraws only after a change, which preserves selected text.
 * @template T
 * @param {string} route @param {number} interval @param {AbortSignal} signal @param {(body: T) => unknown} draw
 */
function live(route, interval, signal, draw) {
  const slot = h('div', { class: 'stack' }, h('div', { class: 'skeleton line' }));
  let shown = '';
  const load = async () => {
    try {
      const body = await get(path(route), signal);
      const text = JSON.stringify(body);
      if (text !== shown) put(slot, draw(body));
      shown = text;
    } catch (error) {
      shown = '';
      if (!signal.aborted) put(slot, failed(error, load));
    }
  };
  const timer = setInterval(() => document.hidden || load(), interval);
  signal.addEventListener('abort', () => clearInterval(timer));
  load();
  return slot;
}

/** @param {import('../kit.js').PageContext} context */
export default function disks({ root, signal }) {
  const drawPool = (/** @type {Pool} */ pool) => [card('Protection', null, protection(pool)), card('Disks of this node', null, diskTable(pool))];
  const drawSmart = (/** @type {{checks: Check[]}} */ { checks }) => smartTable(checks);
  put(root, h('h1', {}, 'Disks'),
    live('disks', REFRESH_MS, signal, drawPool),
    card('SMART', null, live('doctor', SMART_REFRESH_MS, signal, drawSmart)));
}
