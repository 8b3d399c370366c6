// @ts-check
// Buttons, form fields and messages that several pages share.
import { get, path, query } from './api.js';
import { h, icon, put } from './dom.js';
import { cidText, dialog, field, form } from './ui.js';

/**
 * A small button.
 * @param {string} text
 * @param {() => unknown} onclick
 * @param {string} [subject] Tells screen readers which row it acts on.
 */
export function button(text, onclick, subject) {
  return h('button', { type: 'button', class: 'small', onclick, 'aria-label': subject && `${text} ${subject}` }, text);
}

/**
 * Asks before a change that cannot be undone.
 * @param {string} verb
 * @param {string} subject
 * @param {string} consequence
 * @param {() => Promise<unknown>} work
 */
export function confirmButton(verb, subject, consequence, work) {
  return button(verb, () => form(`${verb} ${subject}?`, [h('p', {}, consequence)], verb, work, true), subject);
}

/** @param {string} label @param {string} name @param {boolean} [checked] @param {string} [value] */
export function checkbox(label, name, checked = false, value = 'on') {
  return h('label', { class: 'row tight' }, h('input', { type: 'checkbox', name, checked, value }), label);
}

/**
 * A set of checkboxes. Read it with {@link chosen}.
 * @param {string} legend
 * @param {string} name
 * @param {string[]} options
 * @param {string[]} [checked]
 */
export function choices(legend, name, options, checked = []) {
  const boxes = options.map((option) => checkbox(option, name, checked.includes(option), option));
  return options.length > 0 && h('fieldset', { class: 'row' }, h('legend', {}, legend), boxes);
}

/** @param {HTMLFormElement} element @param {string} name */
export const chosen = (element, name) => new FormData(element).getAll(name).map(String);

/** @param {string} label @param {string} name @param {string} [value] @param {number} [rows] */
export function textArea(label, name, value = '', rows = 4) {
  const id = `f-${name}`;
  return h('div', { class: 'field' }, h('label', { htmlFor: id }, label), h('textarea', { id, name, value, rows, spellcheck: false }));
}

/** Splits a list that is separated by commas or spaces. @param {string} text */
export const words = (text) => text.split(/[\s,]+/).filter(Boolean);

/**
 * Shows values that cannot be retrieved later.
 * @param {string} title
 * @param {Record<string, string>} values
 * @param {...unknown} more
 */
export function showOnce(title, values, ...more) {
  const facts = Object.entries(values).map(([name, value]) => [h('dt', {}, name), h('dd', {}, cidText(value, name.toLowerCase()))]);
  const note = h('div', { class: 'note' }, icon('warn'), h('p', {}, h('strong', {}, 'This is shown only once.'), ' Copy it now and store it securely.'));
  // A form's own dialog closes first.
  setTimeout(() => dialog(title, h('div', { class: 'stack' }, note, h('dl', { class: 'facts' }, facts), more)));
}

/** @param {string} title @param {{access_key: string, secret_key: string}} key */
export function showKey(title, key) {
  const lines = `export AWS_ACCESS_KEY_ID=${key.access_key}\nexport AWS_SECRET_ACCESS_KEY=${key.secret_key}`;
  showOnce(title, { 'Access key': key.access_key, 'Secret key': key.secret_key }, h('pre', { tabindex: '0' }, lines));
}

/**
 * A labelled list of options.
 * @param {string} label
 * @param {string} name
 * @param {Record<string, string> | string[][]} options The text of each value.
 * @param {string} [value]
 * @param {string} [hint]
 */
export function select(label, name, options, value, hint) {
  const id = `f-${name}`;
  const items = (Array.isArray(options) ? options : Object.entries(options)).map(([own, text]) => h('option', { value: own, selected: own === value }, text));
  return h('div', { class: 'field' }, h('label', { htmlFor: id }, label), h('select', { id, name }, items), hint && h('span', { class: 'quiet' }, hint));
}

/**
 * A list of options, followed by the fields of the chosen one.
 * @param {string} label
 * @param {string} name
 * @param {Record<string, [string, () => unknown]>} options The text and the fields of each value.
 * @param {string} [value]
 */
export function variants(label, name, options, value = Object.keys(options)[0]) {
  const list = select(label, name, Object.entries(options).map(([own, [text]]) => [own, text]), value);
  const fields = h('div', { class: 'stack variant' }, options[value][1]());
  list.addEventListener('change', () => put(fields, options[list.querySelector('select').value][1]()));
  return [list, fields];
}

/**
 * A text field that suggests values.
 * @param {string} label
 * @param {string} name
 * @param {string[]} suggestions
 * @param {object} [props]
 */
export function suggestField(label, name, suggestions, props = {}) {
  const list = `${name}-suggestions`;
  return [field(label, name, { list, spellcheck: false, ...props }), h('datalist', { id: list }, suggestions.map((value) => h('option', { value })))];
}

/** The names of the buckets that the user can list. @param {string | null} [tenant] @returns {Promise<string[]>} */
export async function bucketNames(tenant) {
  const names = [];
  let cursor;
  do {
    /** @type {{items: {name: string}[], next?: string}} */
    const page = await get(path('buckets') + query({ limit: 1000, cursor, tenant }));
    names.push(...page.items.map(({ name }) => name));
    cursor = page.next;
  } while (cursor);
  return names;
}

/**
 * A list from which the user must choose a name. The names may still be loading.
 * @param {string} label
 * @param {string} name
 * @param {string[] | Promise<string[]>} names
 * @param {string} [value]
 */
export function picker(label, name, names, value) {
  const element = select(label, name, value ? [[value, value]] : [['', 'Loading…']]);
  const list = Object.assign(element.querySelector('select'), { required: true });
  Promise.resolve(names).then(
    (all) => put(list, h('option', { value: '' }, all.length ? 'Choose…' : 'There are none yet'), all.map((own) => h('option', { value: own, selected: own === value }, own))),
    (error) => element.append(h('span', { class: 'bad', role: 'alert' }, error.message)));
  return element;
}

/** The buttons of a table row. @param {...unknown} buttons */
export const rowActions = (...buttons) => h('div', { class: 'row tight' }, buttons);

/** @param {string} text @param {'on' | 'warn' | 'bad' | ''} [style] */
export const badge = (text, style = '') => h('span', { class: `badge ${style}` }, text);

/** A highlighted message. @param {'warn' | 'info' | 'bad'} level @param {unknown} text @param {...unknown} more */
export function notice(level, text, ...more) {
  return h('div', { class: { warn: 'note', info: 'note info', bad: 'note bad-note' }[level] }, icon(level), h('div', { class: 'grow' }, h('p', {}, text)), more);
}

/** Lets the browser save text as a file. @param {string} name @param {string} text */
export function saveText(name, text) {
  const href = URL.createObjectURL(new Blob([text], { type: 'text/plain' }));
  h('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
