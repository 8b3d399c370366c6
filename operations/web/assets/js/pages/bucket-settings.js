// @ts-check
// Editors for a bucket's policy and lifecycle rules. The node validates both, exactly as for S3 clients.

import { ask, path } from '../api.js';
import { h, put } from '../dom.js';
import { bucketUrl } from '../facts.js';
import { editRule, formatXml, ruleTable } from '../lifecycle.js';
import { card, failed, form, toast, waiting } from '../ui.js';

/** @typedef {import('../lifecycle.js').Save} Save */

/** @param {string} label @param {() => void} onclick */
const button = (label, onclick) => h('button', { type: 'button', class: 'small', onclick }, label);

/** @param {string} title @param {string} value @param {Save} save */
function editText(title, value, save, warning = '') {
  const editor = h('textarea', { name: 'text', value, rows: 16, spellcheck: false, autocapitalize: 'none', class: 'mono inventory', 'aria-label': title });
  form(title, [warning && h('p', { class: 'note' }, warning), editor, h('p', { class: 'quiet' }, 'To remove it, clear the text and save.')],
    'Save', () => save(editor.value.trim())).classList.add('broad');
}

/** @param {string} bucket @param {string} policy @param {Save} [save] */
function policyCard(bucket, policy, save) {
  const title = 'Bucket policy (JSON)';
  const publicRead = JSON.stringify({
    Version: '2012-10-17',
    Statement: [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` }],
  }, null, 2);
  const tools = save && [
    !policy && button('Public read template', () => editText(title, publicRead, save, 'This policy lets anyone download every object without a key.')),
    button('Edit policy', () => editText(title, policy, save)),
  ];
  return card('Bucket policy', tools, policy ? h('pre', { class: 'line', tabindex: '0' }, policy) : h('p', { class: 'quiet' }, 'No policy is set.'));
}

/** @param {string} xml @param {Save} [save] */
function lifecycleCard(xml, save) {
  const tools = save && [
    button('Edit XML', () => editText('Lifecycle configuration (XML)', formatXml(xml), save)),
    button('Add rule', () => editRule(xml, save)),
  ];
  return card('Lifecycle rules', tools, xml ? ruleTable(xml, save) : h('p', { class: 'quiet' }, 'No lifecycle rules are set.'));
}

/** @param {import('../kit.js').PageContext} context */
export default function bucketSettings({ root, signal, params, me }) {
  const bucket = params.get('b') ?? '';

  /** @param {string} name @param {(text: string, save?: Save) => HTMLElement} render */
  function section(name, render) {
    const [url, slot] = [path('buckets', bucket, name), h('div', {}, waiting())];
    const read = async () => (await ask('GET', url, { signal })).text();
    /** @type {(loaded: string) => Save} */
    const saveOver = (loaded) => async (text) => {
      if (await read() !== loaded) throw new Error(`another client changed the ${name}; reload the page and edit it again`);
      await (text ? ask('PUT', url, { body: new Blob([text]) }) : ask('DELETE', url));
      toast(`Bucket ${name} ${text ? 'saved' : 'removed'}`);
      await load();
    };
    /** @returns {Promise<void>} */
    const load = () => read().then(
      (text) => put(slot, render(text, me.read_only ? undefined : saveOver(text))),
      (error) => put(slot, card(`Bucket ${name}`, null, failed(error, load))));
    load();
    return slot;
  }

  const crumbs = [['/buckets', 'Buckets'], [bucketUrl(bucket), bucket]].map(([href, text]) => h('li', {}, h('a', { href }, text)));
  put(root, h('nav', { class: 'crumbs', 'aria-label': 'Breadcrumb' }, h('ol', {}, crumbs)), h('h1', {}, 'Bucket settings'),
    section('policy', (text, save) => policyCard(bucket, text, save)), section('lifecycle', lifecycleCard));
}
