// @ts-check
// The Settings page: the common settings by task, all settings, pending restarts and the history of the shared document.

import { ask, get, path, post, query } from '../api.js';
import { commit, lockoutWarning, readConfig, settingsTable, showValue } from '../config.js';
import { button, notice, select } from '../controls.js';
import { h, put } from '../dom.js';
import { moment } from '../format.js';
import { lossList, settingsProposals } from '../losses.js';
import { TASKS } from '../setting-tasks.js';
import { attempt, card, field, form, table } from '../ui.js';

/** @typedef {import('../config.js').Config} Config */
/** @typedef {import('../config.js').Setting} Setting */
/** @typedef {{revision: number, document: string, message?: string, set_by: string, set_at: string}} Revision */

const HISTORY_LENGTH = 20;
const RESTART_POLLS = 120;
/** @type {Record<string, [string, (setting: Setting) => boolean]>} */
const FILTERS = {
  all: ['All settings', () => true],
  shared: ['Shared by all nodes', (setting) => setting.scope !== 'local'],
  changed: ['Not at their default', (setting) => setting.origin !== 'default'],
};

async function restart() {
  const started = async () => (await get(path('overview'))).node.started;
  const before = await started();
  await post(path('node', 'restart'));
  for (let poll = 0; poll < RESTART_POLLS; poll += 1) {
    await new Promise((resolve) => { setTimeout(resolve, 1000); });
    if (await started().catch(() => before) !== before) return location.reload();
  }
  throw new Error('The node has not come back at this address. If you changed TLS or an address, open the new one.');
}

/** @param {Config} config */
function pendingRestart({ waiting }) {
  const confirm = () => form('Restart this node?', [
    h('p', {}, 'Its services are unavailable for a moment. Restart the other nodes from their own consoles.'),
    lockoutWarning(waiting),
  ], 'Restart', restart, true);
  return waiting.length > 0 && notice('warn', `These changes apply after a restart: ${waiting.join(', ')}.`, button('Restart node', confirm));
}

/** Shows the effect of a rollback before it asks. @param {Config} config @param {Revision} old @param {() => Promise<unknown>} refresh */
async function rollBack({ revision }, old, refresh) {
  const body = { document: old.document, revision, message: `back to revision ${old.revision}` };
  const send = async (/** @type {boolean} */ dryRun) => (await ask('PUT', path('config'), { body: { ...body, dry_run: dryRun } })).json();
  /** @type {{changes: {name: string, from: unknown, to: unknown}[]}} */
  const { changes } = await send(true).catch((error) => refresh().then(() => Promise.reject(error)));
  form(`Roll back to revision ${old.revision}?`, [
    changes.length ? table(['Setting', 'Now', 'Afterwards'], changes.map(({ name, from, to }) => [name, showValue(from), showValue(to)])) : h('p', {}, 'No value changes.'),
    await lossList(settingsProposals(changes)),
    lockoutWarning(changes.map((change) => change.name)),
  ], 'Roll back', () => commit(send(false), refresh), true);
}

/** @param {Config} config @param {Revision[]} revisions @param {() => Promise<unknown>} refresh */
function history(config, revisions, refresh) {
  return revisions.length ? table(['Revision', 'Change', 'By', 'Time', 'Actions'], revisions.map((old) => [
    old.revision, old.message, old.set_by, moment(old.set_at),
    old.revision === config.revision ? 'Current' : button('Roll back', () => attempt(() => rollBack(config, old, refresh)), `to revision ${old.revision}`),
  ])) : h('p', { class: 'quiet' }, 'The shared settings have never been changed.');
}

/** A program that was built without a service lacks its settings. @param {Config} config @param {() => Promise<unknown>} refresh */
function taskCards(config, refresh) {
  return Object.entries(TASKS).map(([title, labels]) => {
    const own = Object.keys(labels).flatMap((name) => config.settings.filter((setting) => setting.name === name));
    return own.length > 0 && card(title, null, settingsTable(config, own, refresh, labels));
  });
}

/** @param {import('../kit.js').PageContext} context */
export default async function settings({ root, signal, params }) {
  const [pending, tasks, list, past] = [h('div', { class: 'variant' }), h('div', { class: 'stack' }), h('div'), h('div')];
  const filters = h('form', { class: 'fields', role: 'search', onsubmit: (/** @type {Event} */ event) => event.preventDefault() },
    field('Search', 'search', { type: 'search', value: params.get('q') ?? '' }),
    select('Show', 'show', Object.entries(FILTERS).map(([name, [text]]) => [name, text])));
  const refresh = async () => {
    const [config, revisions] = await Promise.all([readConfig(signal), get(path('config', 'history') + query({ limit: HISTORY_LENGTH }), signal)]);
    filters.oninput = () => {
      const words = filters.elements.search.value.toLowerCase().split(/\s+/);
      const found = config.settings.filter(FILTERS[filters.elements.show.value][1])
        .filter(({ name, description }) => words.every((/** @type {string} */ word) => `${name} ${description}`.toLowerCase().includes(word)));
      put(list, found.length ? settingsTable(config, found, refresh) : h('p', { class: 'quiet' }, 'No setting matches.'));
    };
    filters.oninput();
    put(tasks, taskCards(config, refresh));
    put(pending, pendingRestart(config));
    put(past, history(config, revisions.items, refresh),
      revisions.next && h('p', { class: 'quiet' }, 'Earlier revisions exist. Use stead config history to see all.'));
  };
  await refresh();
  put(root, h('h1', {}, 'Settings'), pending, !params.has('q') && tasks,
    h('details', { class: 'card', open: params.has('q') }, h('summary', {}, 'All settings'),
      h('p', { class: 'quiet' }, 'A change applies to all nodes. Read-only settings describe one machine, and are in its stead.toml.'), filters, list),
    h('details', { class: 'card' }, h('summary', {}, 'History'), past));
}
