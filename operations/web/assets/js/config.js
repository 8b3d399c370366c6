// @ts-check
// Reads and changes the shared settings, for every page that edits some. Module pages load it with `kit.loadConfig()`.

import { get, path, post } from './api.js';
import { badge, button, notice, rowActions, select, textArea } from './controls.js';
import { h } from './dom.js';
import { many } from './format.js';
import { lossList, settingsProposals } from './losses.js';
import { field, form, table, toast, withCode } from './ui.js';

/**
 * @typedef {object} Setting
 * @property {string} name
 * @property {string} type The kind of value, in words.
 * @property {any} default
 * @property {[number, number] | null} range
 * @property {'local' | 'shared' | 'live'} scope
 * @property {boolean} secret
 * @property {string} description
 * @property {any} value The value on this node.
 * @property {'default' | 'cluster' | 'node' | 'start'} origin
 */
/** @typedef {{revision: number, settings: Setting[], shared: Record<string, any>, waiting: string[]}} Config */
/** @typedef {() => Promise<unknown>} Refresh */

const INVALID = 'STEAD-0076';
const CONFLICT = 'STEAD-0077';
const START_POLLS = 60;
const ORIGINS = { default: '', cluster: 'changed', node: 'stead.toml', start: 'command line' };

/** The settings that can make the console unreachable. @type {Record<string, string>} */
const LOCKOUTS = {
  'web.allow': 'Browsers outside these networks lose the console at once, which may include this one.',
  'web.hosts': 'After a restart, the console refuses the host names that are not in this list.',
  'web.url': 'Single sign-on, passkeys and invitations work only at this address.',
  'web.standard_ports': 'The addresses of the console, links and apps change. Passkeys work only at the old one, and apps need the new sign-in address.',
  'tls.mode': 'After a restart, every address changes between HTTP and HTTPS. Browsers and programs may need the cluster’s CA certificate.',
  'acme.domains': 'After a restart, this can turn TLS on or off, which changes every address.',
  'cluster.name': 'Links, certificates and sign-in move to this name. Passkeys of the old name stop working.',
  'cluster.listen_address': 'After a restart, the console may listen on an address that this browser cannot reach.',
};

/** @param {AbortSignal} [signal] @returns {Promise<Config>} */
export async function readConfig(signal) {
  const [reference, current] = await Promise.all([get(path('config', 'reference'), signal), get(path('config'), signal)]);
  const values = new Map(current.settings.map((/** @type {Setting} */ { name, value, origin }) => [name, { value, origin }]));
  const settings = reference.settings.map((/** @type {Setting} */ setting) => Object.assign(setting, values.get(setting.name)));
  return { ...reference, settings, waiting: current.waiting };
}

/**
 * Rethrows the error of a change. A conflict redraws the page, so that the next attempt starts from the new values.
 * @param {Error & {code?: string}} error
 * @param {Refresh} refresh
 * @returns {Promise<never>}
 */
async function explainRefusal(error, refresh) {
  // Line numbers and commands help only those who edit the document.
  if (error.code === INVALID) throw new Error(error.message.replace(/^line \d+: /, 'Invalid value: '));
  if (error.code !== CONFLICT) throw error;
  await refresh();
  throw new Error('Someone else has changed the settings, so nothing was saved. Close this dialog, check the new values and try again.');
}

/**
 * Waits for a change, and then redraws the page.
 * @param {Promise<{changes: {restart: boolean}[]}>} request
 * @param {Refresh} refresh
 */
export async function commit(request, refresh) {
  const { changes } = await request.catch((error) => explainRefusal(error, refresh));
  toast(changes.some((change) => change.restart) ? 'Saved. The change applies after a restart of each node.' : 'Saved');
  await refresh();
}

/** Sets shared values; null resets one. @param {Config} config @param {Record<string, unknown>} values @param {Refresh} refresh */
export async function changeSettings({ revision }, values, refresh) {
  const message = Object.entries(values).map(([name, value]) => `${value === null ? 'reset' : 'set'} ${name}`).join(', ');
  const send = (/** @type {boolean} */ dryRun) => post(path('config', 'changes'), { revision, values, message, dry_run: dryRun });
  const { changes } = await send(true).catch((error) => explainRefusal(error, refresh));
  const losses = await lossList(settingsProposals(changes));
  const save = () => commit(send(false), refresh);
  if (losses) form('Save this change?', [losses], 'Save', save, true);
  else await save();
}

/** Starts or stops a module on all nodes, and waits for this node. @param {string} name @param {boolean} enable */
export async function setModule(name, enable) {
  const { revision, shared } = await get(path('config', 'reference'));
  const others = (shared['modules.enable'] ?? []).filter((/** @type {string} */ other) => other !== name);
  const values = { 'modules.enable': enable ? [...others, name] : others };
  await post(path('config', 'changes'), { revision, values, message: `${enable ? 'enable' : 'disable'} module ${name}` });
  for (let poll = 0; poll < START_POLLS; poll += 1) {
    /** @type {{items: {name: string, running: boolean}[]}} */
    const { items } = await get(path('modules'));
    if (items.some((module) => module.name === name && module.running) === enable) return;
    await new Promise((resolve) => { setTimeout(resolve, 250); });
  }
  throw new Error(enable ? `${name} is enabled, but has not started. The Services page shows the cause, and the node keeps retrying.`
    : `${name} still runs, because this node’s own settings or flags enable it, or another module needs it.`);
}

/** @param {any} value */
export function showValue(value) {
  if (!Array.isArray(value)) return value === null || value === undefined ? 'not set' : typeof value === 'object' ? JSON.stringify(value) : String(value);
  return value.some((item) => typeof item === 'object') ? many(value.length, 'table') : value.join(', ') || 'empty';
}

/** Renders the code spans of a description, and drops its links to the manual. @param {string} markdown */
function describe(markdown) {
  const text = markdown.replace(/ \(\[[^\]]*\]\([^)]*\)[^)]*\)/g, '').replace(/\[([^\]]*)\]\([^)]*\)/g, '$1');
  return withCode(text);
}

/** A warning and a required checkbox, if one of these settings can lock the user out. @param {string[]} names */
export function lockoutWarning(names) {
  const risky = names.filter((name) => name in LOCKOUTS);
  return risky.length > 0 && [
    notice('warn', [h('strong', {}, 'This can lock you out. '), risky.map((name) => `${LOCKOUTS[name]} `),
      'To undo it without the console, run ', h('code', {}, 'stead config history'), ' and ', h('code', {}, 'stead config rollback'), ' on a node.']),
    h('label', { class: 'row tight' }, h('input', { type: 'checkbox', required: true }), 'I understand the risk'),
  ];
}

/** The input for a setting, and the function that converts its text. @param {Setting} setting @param {any} value @returns {[unknown, (text: string) => unknown]} */
function input({ type, range, default: standard }, value) {
  if (type === 'boolean') return [select('Value', 'value', { true: 'On', false: 'Off' }, String(value)), (text) => text === 'true'];
  if (type === 'integer' || typeof standard === 'number') {
    const props = { type: 'number', required: true, value, min: range?.[0], max: range?.[1], step: type === 'integer' ? 1 : 'any' };
    return [field('Value', 'value', props, range ? `From ${range[0]} to ${range[1]}.` : ''), Number];
  }
  if (Array.isArray(standard)) {
    return [textArea('Values, one on each line', 'value', value.join('\n')), (text) => text.split('\n').map((line) => line.trim()).filter(Boolean)];
  }
  if (/^(`[\w-]+`(, | or |$))+$/.test(type)) {
    const options = type.split('`').filter((_, index) => index % 2).map((option) => [option, option]);
    return [select('Value', 'value', standard === null ? [['', 'Not set'], ...options] : options, value ?? ''), (text) => text || null];
  }
  return [field('Value', 'value', { value: value ?? '', spellcheck: false }), (text) => text.trim() || null];
}

/** @param {Config} config @param {Setting} setting @param {Refresh} refresh */
function edit(config, setting, refresh) {
  const { name, origin, scope } = setting;
  const [control, parse] = input(setting, config.shared[name] ?? setting.default);
  form(`Edit ${name}`, [
    h('p', {}, describe(setting.description)), control,
    h('p', { class: 'quiet' }, 'Type: ', describe(setting.type), `. Default: ${showValue(setting.default)}. `, scope === 'live' ? 'A change applies at once.' : 'A change applies after a restart.'),
    (origin === 'node' || origin === 'start') && notice('info', `This node has its own value in its ${ORIGINS[origin]}.`),
    lockoutWarning([name]),
  ], 'Save', (/** @type {{value: string}} */ { value }) => changeSettings(config, { [name]: parse(value) }, refresh));
}

/** @param {Config} config @param {Setting} setting @param {Refresh} refresh */
function actions(config, setting, refresh) {
  const { name } = setting;
  if (setting.scope === 'local') return h('span', { class: 'quiet' }, 'Read-only');
  const reset = () => form(`Reset ${name}?`, [h('p', {}, `It returns to its default: ${showValue(setting.default)}.`), lockoutWarning([name])],
    'Reset', () => changeSettings(config, { [name]: null }, refresh));
  // A name without a dot is an array of tables, which has no form.
  return rowActions(name.includes('.') && button('Edit', () => edit(config, setting, refresh), name), name in config.shared && button('Reset', reset, name));
}

/** @param {Config} config @param {Setting[]} settings @param {Refresh} refresh @param {Record<string, string>} [labels] */
export function settingsTable(config, settings, refresh, labels) {
  const element = table(['Setting', 'Value', 'Actions'], settings.map((setting) => [
    [labels ? h('strong', {}, labels[setting.name]) : h('code', {}, setting.name), h('div', { class: 'quiet' }, describe(setting.description))],
    [setting.secret && setting.origin !== 'default' ? 'hidden' : labels && typeof setting.value === 'boolean' ? ['Off', 'On'][Number(setting.value)] : showValue(setting.value), ' ', ORIGINS[setting.origin] && badge(ORIGINS[setting.origin], 'on'),
      config.waiting.includes(setting.name) && badge('needs a restart', 'warn')],
    actions(config, setting, refresh),
  ]));
  element.classList.add('settings');
  return element;
}
