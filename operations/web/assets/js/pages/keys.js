// Keys: who may come in through S3 and the API.

import { get, path, post, query, remove } from '../api.js';
import { bucketNames, choices, chosen, showKey, words } from '../controls.js';
import { h, icon, put } from '../dom.js';
import { ago, moment } from '../format.js';
import { attempt, card, cidText, empty, failed, field, form, waiting } from '../ui.js';

// The Tenants page links here with a tenant's name.
const tenant = () => new URLSearchParams(location.search).get('tenant');

async function all(signal) {
  const items = [];
  let cursor;
  do {
    const page = await get(path('keys') + query({ cursor, tenant: tenant() }), signal);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return items;
}

async function create(reload) {
  const buckets = choices('Restrict to buckets', 'buckets', await bucketNames(tenant()));
  form('New access key', [
    field('User name', 'name', { required: true, maxLength: 64, autofocus: true, spellcheck: false }, 'An existing user gets an additional key.'),
    buckets,
    field('Restrict to other resources', 'grants', { spellcheck: false }, 'Such as db/shop or stream/orders, separated by commas.'),
    h('p', { class: 'quiet' }, 'With none chosen, the key uses its user’s own and shared buckets; a read-only key of a user who has no unrestricted key reads all buckets.'),
    h('label', { class: 'row tight' }, h('input', { type: 'checkbox', name: 'readOnly' }), 'Read-only'),
  ], 'Create key', async ({ name, readOnly, grants }, element) => {
    const resources = [...chosen(element, 'buckets').map((bucket) => `bucket/${bucket}`), ...words(grants)];
    const wanted = { name: name.trim(), scope: { read_only: Boolean(readOnly), buckets: resources } };
    const key = await post(path('keys') + query({ tenant: tenant() }), wanted);
    showKey(`Key for ${wanted.name}`, key);
    reload();
  });
}

function revoke(key, reload) {
  form('Revoke key', [h('p', {}, 'The key ', h('code', {}, key.access_key), ` of ${key.name} stops working, and its open downloads, event streams and console sessions end. This cannot be undone.`)],
    'Revoke', async () => { await remove(path('keys', key.access_key)); reload(); }, true);
}

function table(items, me, reload) {
  return h('div', { class: 'scroll' }, h('table', {},
    h('thead', {}, h('tr', {}, ['User', 'Access key', 'Permissions', 'Created'].map((text) => h('th', { scope: 'col' }, text)), h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))),
    h('tbody', {}, items.map((key) => h('tr', {},
      h('td', {}, h('strong', {}, key.name), key.access_key === me.access_key ? h('span', { class: 'quiet' }, ' (you)') : null),
      h('td', {}, cidText(key.access_key, `access key of ${key.name}`)),
      h('td', {}, key.permissions),
      h('td', { class: 'quiet', title: moment(key.created) }, ago(key.created)),
      h('td', { class: 'num' }, key.revoked
        ? h('span', { class: 'badge bad' }, icon('bad'), `revoked ${ago(key.revoked)}`)
        : h('button', { class: 'small danger', type: 'button', 'aria-label': `Revoke the key ${key.access_key} of ${key.name}`, onclick: () => revoke(key, reload) }, 'Revoke')))))));
}

export default async function keys({ root, signal, me }) {
  const body = h('div', {}, waiting());
  const load = async () => {
    try {
      const items = await all(signal);
      items.sort((a, b) => Boolean(a.revoked) - Boolean(b.revoked) || (a.created < b.created ? 1 : -1));
      put(body, card('Access keys', null, items.length ? table(items, me, reload) : empty('keys', 'No keys yet', h('p', {}, 'Programs sign their requests with an access key.'))));
    } catch (why) {
      if (why.name !== 'AbortError') put(body, failed(why, load));
    }
  };
  const reload = () => attempt(load);
  put(root, h('div', { class: 'row' }, h('h1', {}, 'Keys', tenant() && ` of ${tenant()}`), h('button', { class: 'primary end', type: 'button', onclick: () => attempt(() => create(reload)) }, icon('plus'), 'New key')),
    h('p', { class: 'quiet' }, 'Clients sign requests with an access key. The log records each change under the key’s user name.'), body);
  await load();
}
