// @ts-check
// The Overview's cards for people, backups, apps, hosts and disk space. Each loads by itself, so none delays the page.

import { get, path } from './api.js';
import { badge, notice } from './controls.js';
import { h, put } from './dom.js';
import { ago, bytes, many, moment, watts } from './format.js';
import { capital, card, failed, figure, table, waiting } from './ui.js';

/** @typedef {{name: string, phase: string, endpoints: string[]}} App */
/** @typedef {{name: string, display_name: string, disabled: boolean, has_password: boolean, passkeys: number, provider: string | null}} User */
/** @typedef {{name: string, running: boolean, problem: string | null, jobs: {backup?: {succeeded: string | null}}}} Target */
/** @typedef {Record<'cpus' | 'cpu_percent' | 'memory_bytes' | 'memory_used_bytes' | 'watts', number | null>} Load */
/** @typedef {{resource: string} & Record<`${'live' | 'snapshot' | 'history' | 'trash'}_bytes`, number>} ResourceUsage */
/** @typedef {{measured: string | null, resources: ResourceUsage[], garbage_bytes: number, files: Record<string, number>, total_bytes: number}} Usage */

const REFRESH_MS = 10_000;
const LISTED_PEOPLE = 6;
/** @type {Record<string, 'on' | 'warn' | 'bad'>} */
const PHASES = { running: 'on', pending: 'warn', degraded: 'warn', failed: 'bad' };
/** @type {Record<string, string>} */
const KINDS = { bucket: 'Files and objects', db: 'Databases', postgres: 'Databases', volume: 'Volumes', image: 'Images', fn: 'Functions', stream: 'Streams' };

/** The navigation lists the page of every running module. @param {string} name */
const hasPage = (name) => document.querySelector(`#tabs a[data-page=${name}]`) !== null;

/** An app's address at the ingress, or else its published TCP port. @param {App} app @param {{name: string, url: string}[]} sites */
function appUrl({ name, endpoints }, sites) {
  const site = sites.find((one) => one.name === name);
  if (site) return new URL(site.url);
  const port = endpoints.find((endpoint) => /^\d+\/tcp$/.test(endpoint));
  return port ? new URL(`http://${location.hostname}:${port.split('/')[0]}`) : undefined;
}

/** @param {App[]} list @param {{name: string, url: string}[]} sites */
function apps(list, sites) {
  return list.length ? table(['App', 'State', 'Address'], list.map((app) => {
    const url = appUrl(app, sites);
    return [h('a', { href: `/apps?${new URLSearchParams({ kind: 'apps', name: app.name })}` }, app.name), badge(capital(app.phase), PHASES[app.phase]),
      url && h('a', { href: url.href, target: '_blank', rel: 'noopener' }, url.host)];
  })) : h('p', { class: 'quiet' }, 'No app is installed.');
}

/** @param {{users: User[]}} list */
function people({ users }) {
  if (!users.length) return h('p', { class: 'quiet' }, 'Nobody has an account yet.');
  const state = (/** @type {User} */ user) => (user.disabled ? badge('Disabled', 'bad') : !user.has_password && !user.passkeys && !user.provider && badge('Invited'));
  return [users.slice(0, LISTED_PEOPLE).map((user) => h('div', { class: 'row' }, user.display_name || user.name, h('span', { class: 'end' }, state(user)))),
    users.length > LISTED_PEOPLE && h('div', { class: 'quiet' }, `and ${users.length - LISTED_PEOPLE} more`)];
}

/** @param {Target[]} targets */
function backups(targets) {
  return targets.length ? table(['Target', 'Last backup', 'State'], targets.map(({ name, running, problem, jobs }) => [
    name, jobs.backup?.succeeded ? figure(ago(jobs.backup.succeeded), moment(jobs.backup.succeeded)) : 'Never',
    problem ? badge('Needs attention', 'warn') : badge(running ? 'Running' : 'OK', 'on'),
  ])) : h('p', { class: 'quiet' }, 'No backup target is set up.');
}

/** @param {{name: string, load: Load | null}[]} members */
function hosts(members) {
  return table(['Node', 'CPU', 'Memory', 'Power'], members.map(({ name, load }) => (load ? [
    name,
    load.cpu_percent === null ? 'Unknown' : `${Math.round(load.cpu_percent)} % of ${many(load.cpus, 'core')}`,
    load.memory_used_bytes === null ? 'Unknown' : `${bytes(load.memory_used_bytes)} of ${bytes(load.memory_bytes)}`,
    load.watts === null ? 'No meter' : watts(load.watts),
  ] : [name, figure('Unknown', 'The node did not respond.'), 'Unknown', 'Unknown'])));
}

/** The rows add up to the total of `stead du`. @param {Usage} usage */
function space(usage) {
  /** @type {Map<string, number>} */
  const sizes = new Map();
  const add = (/** @type {string} */ kind, /** @type {number} */ size) => size && sizes.set(kind, (sizes.get(kind) ?? 0) + size);
  for (const row of usage.resources) {
    add(KINDS[row.resource.split('/')[0]] ?? 'Other data', row.live_bytes);
    add('Snapshots', row.snapshot_bytes);
    add('Earlier versions', row.history_bytes);
    add('Trash', row.trash_bytes);
  }
  add('Garbage', usage.garbage_bytes);
  for (const [name, size] of Object.entries(usage.files)) add(name === 'friends' ? 'Backups of friends' : 'Logs, indexes and other files', size);
  const rows = [...sizes].sort((a, b) => b[1] - a[1]).map(([kind, size]) => h('div', { class: 'row' }, kind, h('span', { class: 'end' }, bytes(size))));
  const source = usage.measured ? `Measured on this node at ${moment(usage.measured)}.` : 'An estimate without history and garbage. The node is measuring.';
  return [rows, h('div', { class: 'row' }, h('strong', {}, usage.measured ? 'Total on this node' : 'Estimated total'), h('strong', { class: 'end' }, figure(bytes(usage.total_bytes), source)))];
}

/**
 * Starts to load the cards that the user may see. `ready` resolves when those at the top of the page are filled.
 * @param {import('./kit.js').Session & {may_read_log: boolean, in_main_tenant: boolean}} me
 * @param {AbortSignal} signal
 * @param {Node} disks The card of the disks.
 */
export function summary(me, signal, disks) {
  /** @type {(title: string, link: string[], route: string[], render: (data: any) => unknown, repeat?: boolean) => {element: Node, loaded: Promise<void>}} */
  const panel = (title, [href, text], route, render, repeat = true) => {
    const body = h('div', {}, waiting(2));
    const load = async () => {
      if (!body.contains(document.activeElement)) put(body, await get(path(...route), signal).then(render).catch((error) => signal.aborted || failed(error)));
    };
    const timer = repeat ? setInterval(() => document.hidden || load(), REFRESH_MS) : undefined;
    signal.addEventListener('abort', () => clearInterval(timer));
    return { element: card(title, h('a', { href }, text), body), loaded: load() };
  };
  const oversees = me.may_read_log && me.in_main_tenant;
  const top = [
    me.may_operate && panel('People', ['/identity', 'Manage people'], ['users'], people),
    { element: disks, loaded: Promise.resolve() },
    oversees && hasPage('backups') && panel('Backups', ['/backups', 'Manage backups'], ['backup', 'targets'], backups),
    me.may_manage_cluster && (hasPage('apps')
      ? panel('Apps', ['/apps', 'Manage apps'], ['apps'], async (list) => apps(list, (await get(path('launcher'), signal)).apps))
      : { element: card('Apps', h('a', { href: '/setup' }, 'Turn on apps'), h('p', { class: 'quiet' }, 'Apps are turned off.')), loaded: Promise.resolve() }),
  ].filter((one) => one !== false);
  const bottom = [
    me.may_monitor && panel('Hosts', ['/cluster', 'All nodes'], ['cluster', 'hosts'], hosts),
    // A measurement reads every block's references, so it is requested only once.
    oversees && hasPage('resources') && panel('Space by kind', ['/resources', 'Details'], ['usage'], space, false),
  ].filter((one) => one !== false);
  const banner = h('div', { class: 'variant' });
  const setup = me.may_manage_cluster && hasPage('setup') && get(path('setup'), signal).then(({ complete }) => {
    if (complete === false) put(banner, notice('info', 'This cluster is not fully set up yet.', h('a', { href: '/setup' }, 'Continue the setup')));
  }, () => {});
  const columns = (/** @type {{element: Node}[]} */ panels) => panels.length > 0 && h('div', { class: 'columns pairs' }, panels.map((one) => one.element));
  return { banner, top: columns(top), bottom: columns(bottom), ready: Promise.all([setup, ...top.map((one) => one.loaded)]) };
}
