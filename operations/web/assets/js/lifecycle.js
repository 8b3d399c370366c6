// @ts-check
// A table and form for S3 lifecycle rules. Rules that the form cannot represent are preserved unchanged.

import { h } from './dom.js';
import { many } from './format.js';
import { field, form } from './ui.js';

/** @typedef {(xml: string) => Promise<void>} Save */

const ACTIONS = [
  { tag: 'Expiration', days: 'Days', label: 'Expire objects' },
  { tag: 'NoncurrentVersionExpiration', days: 'NoncurrentDays', label: 'Delete noncurrent versions' },
  { tag: 'AbortIncompleteMultipartUpload', days: 'DaysAfterInitiation', label: 'Abort incomplete uploads' },
];
const FORM_TAGS = new Set(['ID', 'Status', 'Filter', 'Prefix', ...ACTIONS.flatMap(({ tag, days }) => [tag, days])]);

/** @param {string} xml */
const parse = (xml) => new DOMParser().parseFromString(xml || '<LifecycleConfiguration/>', 'application/xml').documentElement;
/** @param {Element | undefined} rule @param {string} selector */
const value = (rule, selector) => rule?.querySelector(selector)?.textContent ?? '';

/**
 * @param {Element} element
 * @returns {string} Indented XML.
 */
function serialize({ localName, children, textContent }, indent = '') {
  const content = children.length
    ? `\n${Array.from(children, (child) => serialize(child, `${indent}  `)).join('')}${indent}`
    : (textContent ?? '').replace(/[<>&\r]/g, (character) => `&#${character.charCodeAt(0)};`);
  return `${indent}<${localName}>${content}</${localName}>\n`;
}

/** @param {string} xml */
export const formatXml = (xml) => xml && serialize(parse(xml));

/**
 * Opens the form for the rule at `index`, or for a new rule.
 * @param {string} xml
 * @param {Save} save
 */
export function editRule(xml, save, index = -1) {
  const current = parse(xml).children[index];
  form(current ? 'Edit lifecycle rule' : 'Add lifecycle rule', [
    field('Rule name', 'rule', { required: true, value: value(current, 'ID') }),
    field('Prefix', 'prefix', { value: value(current, 'Prefix'), spellcheck: false }, 'If empty, the rule applies to every object in the bucket.'),
    ACTIONS.map(({ tag, days, label }) => field(`${label} after (days)`, tag, { type: 'number', min: 1, value: value(current, `${tag} > ${days}`) })),
    h('label', { class: 'row tight' }, h('input', { type: 'checkbox', name: 'enabled', checked: value(current, 'Status') !== 'Disabled' }), 'Enabled'),
  ], 'Save rule', (/** @type {Record<string, string>} */ values) => {
    const root = parse(xml);
    /** @param {string} tag @param {...(Element | string)} children */
    const element = (tag, ...children) => {
      const parent = root.ownerDocument.createElement(tag);
      parent.append(...children);
      return parent;
    };
    const rule = element('Rule', element('ID', values.rule), element('Status', values.enabled ? 'Enabled' : 'Disabled'),
      element('Filter', element('Prefix', values.prefix)),
      ...ACTIONS.filter(({ tag }) => values[tag]).map(({ tag, days }) => element(tag, element(days, values[tag]))));
    if (current) root.children[index].replaceWith(rule);
    else root.append(rule);
    return save(serialize(root));
  });
}

/** @param {string} xml @param {Save} save @param {number} index */
function deleteRule(xml, save, index) {
  const root = parse(xml);
  const name = value(root.removeChild(root.children[index]), 'ID');
  form('Delete lifecycle rule', h('p', {}, 'The rule ', h('strong', {}, name), ' will no longer apply.'), 'Delete rule',
    () => save(root.children.length ? serialize(root) : ''), true);
}

/**
 * @param {string} xml
 * @param {Save} [save] Absent for a read-only key.
 */
export function ruleTable(xml, save) {
  const rows = Array.from(parse(xml).children, (rule, index) => {
    const [name, status] = [value(rule, 'ID'), value(rule, 'Status')];
    const fitsForm = Array.from(rule.querySelectorAll('*')).every(({ localName }) => FORM_TAGS.has(localName));
    const effects = ACTIONS.map(({ tag, days, label }) => {
      const age = value(rule, `${tag} > ${days}`);
      return age && h('div', {}, `${label} after ${many(Number(age), 'day')}`);
    });
    /** @param {string} label @param {typeof deleteRule} open */
    const button = (label, open) => save && h('button', { type: 'button', class: 'small', 'aria-label': `${label} rule ${name}`, onclick: () => open(xml, save, index) }, label);
    return h('tr', {}, h('td', { class: 'name' }, h('strong', {}, name)),
      h('td', {}, h('span', { class: status === 'Enabled' ? 'badge on' : 'badge' }, status)),
      h('td', {}, value(rule, 'Prefix') || h('span', { class: 'quiet' }, 'any')),
      h('td', {}, fitsForm ? effects : h('details', {}, h('summary', {}, 'Advanced rule'), h('pre', { class: 'line', tabindex: '0' }, serialize(rule)))),
      h('td', {}, h('div', { class: 'row tight' }, fitsForm && button('Edit', editRule), button('Delete', deleteRule))));
  });
  const headings = ['Rule', 'Status', 'Prefix', 'Effect', h('span', { class: 'unseen' }, 'Actions')].map((text) => h('th', { scope: 'col' }, text));
  return h('div', { class: 'scroll' }, h('table', {}, h('thead', {}, h('tr', {}, headings)), h('tbody', {}, rows)));
}
