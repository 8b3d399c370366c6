// Buckets: which there are, and making one.

import { ask, get, path, query } from '../api.js';
import { h, icon, put } from '../dom.js';
import { bucketUrl } from '../facts.js';
import { bytes, count, many, moment } from '../format.js';
import { publicBadge } from '../share.js';
import { attempt, card, copyButton, empty, field, figure, form, waiting } from '../ui.js';

export const VERSIONING = { enabled: 'Versioned', suspended: 'Suspended', off: 'Not versioned' };

async function all(signal) {
  const items = [];
  let cursor;
  do {
    const page = await get(path('buckets') + query({ cursor }), signal);
    items.push(...page.items);
    cursor = page.next;
  } while (cursor);
  return items;
}

function table(items) {
  const number = (text, source) => h('th', { class: 'num', scope: 'col' }, figure(text, source));
  return h('div', { class: 'scroll' }, h('table', { class: 'compact' },
    h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Name'),
      number('Objects', 'Number of current objects.'),
      number('Size', 'Total size of current objects.'),
      h('th', { class: 'num narrow-hide', scope: 'col' }, figure('Noncurrent', 'Noncurrent versions and delete markers, and their size.')),
      h('th', { class: 'narrow-hide', scope: 'col' }, 'Versioning'),
      h('th', { class: 'narrow-hide', scope: 'col' }, 'Created'))),
    h('tbody', {}, items.map((bucket) => h('tr', {},
      h('td', { class: 'name' }, h('a', { href: bucketUrl(bucket.name) }, icon('buckets'), bucket.name),
        bucket.public_s3 ? publicBadge('public over S3') : null, bucket.public_ipfs ? publicBadge('public over IPFS') : null),
      h('td', { class: 'num' }, count(bucket.objects)),
      h('td', { class: 'num' }, bytes(bucket.bytes)),
      h('td', { class: 'num narrow-hide' }, bucket.versions ? `${count(bucket.versions)} · ${bytes(bucket.version_bytes)}` : '–'),
      h('td', { class: 'narrow-hide' }, h('span', { class: 'row tight' },
        h('span', { class: bucket.versioning === 'enabled' ? 'badge on' : 'badge' }, VERSIONING[bucket.versioning] ?? bucket.versioning))),
      h('td', { class: 'narrow-hide quiet' }, moment(bucket.created), bucket.owner ? ` by ${bucket.owner}` : ''))))));
}

function create(go) {
  form('New bucket', [
    field('Name', 'name', { required: true, minLength: 3, maxLength: 63, autofocus: true, spellcheck: false }, '3 to 63 lower-case letters, digits, hyphens and dots.'),
    h('label', { class: 'row tight' }, h('input', { type: 'checkbox', name: 'versioned', checked: true }), 'Enable versioning'),
  ], 'Create bucket', async ({ name, versioned }) => {
    await ask('PUT', path('buckets', name) + query({ versioned: versioned ? 'true' : '' }));
    go(bucketUrl(name));
  });
}

export default async function buckets({ root, signal, go, me }) {
  const body = h('div', {}, waiting());
  const button = h('button', { class: 'primary end', type: 'button', onclick: () => create(go) }, icon('plus'), 'New bucket');
  put(root, h('div', { class: 'row' }, h('h1', {}, 'Buckets'), me.administrator === false ? null : button), body);
  const items = await all(signal);
  if (items.length) {
    const list = h('div', {}, table(items));
    const oninput = ({ target }) => {
      const matches = items.filter(({ name }) => name.includes(target.value.trim().toLowerCase()));
      put(list, matches.length ? table(matches) : h('p', { class: 'quiet' }, 'No matching buckets.'));
    };
    put(body, card(many(items.length, 'bucket'), h('input', { type: 'search', placeholder: 'Search buckets', 'aria-label': 'Search buckets', oninput }), list));
    return;
  }
  const overview = await attempt(() => get(path('overview'), signal));
  const endpoint = overview?.node.endpoints?.s3 ?? 'http://127.0.0.1:7300';
  const aws = `aws --endpoint-url ${endpoint} s3 mb s3://photos\naws --endpoint-url ${endpoint} s3 sync Pictures s3://photos`;
  const boto = `import boto3\ns3 = boto3.client("s3", endpoint_url="${endpoint}")\ns3.create_bucket(Bucket="photos")\ns3.upload_file("cat.jpg", "photos", "cat.jpg")`;
  const block = (title, text) => h('div', {}, h('div', { class: 'row' }, h('h3', {}, title), h('span', { class: 'end' }, copyButton(text, `${title} example`))), h('pre', { tabindex: '0' }, text));
  put(body, h('section', { class: 'card' }, empty('buckets', 'No buckets yet',
    h('p', {}, 'Create a bucket here or with any S3 client. The administrator manages access keys under ', h('a', { href: '/keys' }, 'Keys'), '.'),
    block('AWS command line', aws), block('Python, boto3', boto))));
}
