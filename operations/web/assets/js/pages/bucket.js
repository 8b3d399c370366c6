// One bucket: browse, upload, download, delete and bring back, now or as of any moment.

import { ask, events, get, path, query } from '../api.js';
import { h, icon, put } from '../dom.js';
import { bucketUrl, objectUrl } from '../facts.js';
import { createFolder, downloadZip, rename } from '../files/actions.js';
import { transfer } from '../files/picker.js';
import { restoreToTime } from '../files/rollback.js';
import { deletionUrls, lastDeletion, restore } from '../files/trash.js';
import { inBucket } from '../files/places.js';
import { ago, bytes, count, leaf, many, moment, short } from '../format.js';
import { FolderHits } from '../hits.js';
import { searchObjects } from '../search.js';
import { shareDialog } from '../sharing.js';
import { ipfsSwitch, publicBadge } from '../share.js';
import { pastNote, slider } from '../travel.js';
import { attempt, copy, copyButton, empty, failed, figure, form, say, toast, waiting } from '../ui.js';
import { contentUrl } from '../preview.js';
import { acceptDrops } from '../upload/choose.js';
import { upload } from '../upload/queue.js';
import { VERSIONING } from './buckets.js';

const PAGE = 200;
const SETTLE_MS = 250;

function crumbs(bucket, prefix, at) {
  const parts = prefix.split('/').slice(0, -1);
  return h('nav', { class: 'crumbs', 'aria-label': 'Breadcrumb' }, h('ol', {},
    h('li', {}, h('a', { href: '/buckets' }, 'Buckets')),
    h('li', {}, h('a', { href: bucketUrl(bucket, '', at) }, bucket)),
    parts.map((part, index) => h('li', {}, h('a', { href: bucketUrl(bucket, `${parts.slice(0, index + 1).join('/')}/`, at) }, part || '(empty)')))));
}

class Browser {
  constructor({ root, signal, params, go, me }) {
    Object.assign(this, { root, signal, go, me });
    this.bucket = params.get('b') ?? '';
    this.prefix = params.get('p') ?? '';
    this.at = params.get('at') ?? '';
    this.search = params.get('q') ?? '';
    this.hits = new FolderHits(`${this.bucket}/${this.prefix}`, me, signal);
    this.picked = new Set();
    this.deleted = false;
    this.rows = [];
    this.fresh = new Set();
    this.list = h('div', {}, waiting(6));
    this.trays = h('div', {});
    this.past = h('div', {});
    this.travel = h('div', {});
    this.info = h('div', { class: 'row' });
  }

  async start() {
    const title = this.prefix ? this.prefix.split('/').at(-2) || '(empty)' : this.bucket;
    this.input = h('input', { type: 'file', multiple: true, hidden: true, onchange: () => this.upload([...this.input.files].map((file) => ({ file, name: file.name }))) });
    const up = h('button', { class: 'primary', type: 'button', onclick: () => this.input.click() }, icon('upload'), 'Upload');
    this.travelButton = h('button', { type: 'button', 'aria-expanded': String(Boolean(this.at)), onclick: () => this.toggleTravel() }, icon('clock'), 'Time travel');
    this.deletedBox = h('input', { type: 'checkbox', id: 'deleted', onchange: () => { this.deleted = this.deletedBox.checked; this.load(); } });
    const rollBack = h('button', { type: 'button', onclick: () => restoreToTime(this.bucket, this.prefix, () => this.load()) }, icon('back'), 'Restore to a time');
    this.writeTools = h('span', { class: 'row', hidden: this.readOnly }, rollBack, h('button', { type: 'button', onclick: () => createFolder(this.bucket, this.prefix, (prefix) => this.go(bucketUrl(this.bucket, prefix))) }, icon('folder'), 'New folder'), up);
    const settings = h('a', { class: 'button', href: `/bucket-settings${query({ b: this.bucket })}` }, 'Settings');
    const share = this.me.may_share && h('button', { type: 'button', onclick: () => shareDialog(this.bucket, this.prefix) }, icon('share'), 'Share');
    this.writing = h('div', { class: 'row end' }, h('label', { class: 'row tight', htmlFor: 'deleted' }, this.deletedBox, 'Show deleted'), this.travelButton, settings, share, this.writeTools);
    put(this.root, crumbs(this.bucket, this.prefix, this.at), h('div', { class: 'row' }, h('h1', {}, title), this.writing, this.input),
      this.info, this.travel, this.past, h('section', { class: 'card', 'aria-label': 'Objects' }, this.searchForm(), this.list), this.hits.element, this.trays);
    acceptDrops(this.root, this.signal, () => !this.readOnly, (files) => this.upload(files));
    addEventListener('uploads-ended', () => this.load(), { signal: this.signal });
    if (this.at) await this.openTravel();
    // Before anything is listed: what is stored while the page is being made is seen, too.
    const known = await get(path('timeline', this.bucket), this.signal).then((line) => line.last).catch(() => undefined);
    await Promise.all([this.about(), this.load()]);
    this.follow(known?.position);
  }

  get readOnly() {
    return Boolean(this.at) || this.me.read_only;
  }

  searchForm() {
    const input = h('input', { type: 'search', value: this.search, placeholder: 'Search', 'aria-label': 'Search this folder and its subfolders', oninput: () => input.value || input.form.requestSubmit() });
    const onsubmit = (event) => {
      event.preventDefault();
      this.search = input.value.trim();
      put(this.list, waiting());
      this.moveTo(this.at);
    };
    return h('form', { class: 'row search', role: 'search', onsubmit }, input, h('button', { type: 'submit' }, 'Search'));
  }

  // What is known about the bucket itself.
  async about() {
    const view = await get(path('overview'), this.signal);
    const found = view.buckets.find((one) => one.name === this.bucket);
    if (!found) return;
    const ipfs = await ipfsSwitch(this.bucket, this.prefix, view.node.endpoints?.ipfs, () => this.about(), this.signal, this.me.read_only);
    put(this.info,
      figure(`${many(found.objects, 'object')}, ${bytes(found.bytes)}`, 'Current objects in the whole bucket.'),
      found.versions ? figure(`${count(found.versions)} noncurrent, ${bytes(found.version_bytes)}`, 'Noncurrent versions and delete markers.') : null,
      h('span', { class: found.versioning === 'enabled' ? 'badge on' : 'badge' }, VERSIONING[found.versioning] ?? found.versioning),
      found.public_s3 ? publicBadge('public over S3') : null, ipfs,
      found.objects + found.versions === 0 && this.me.administrator ? h('button', { class: 'small danger', type: 'button', onclick: () => this.removeBucket() }, icon('trash'), 'Delete bucket') : null);
  }

  removeBucket() {
    form('Delete bucket', [h('p', {}, 'The empty bucket ', h('strong', {}, this.bucket), ' will be moved to the trash.')], 'Delete',
      async () => { await ask('DELETE', path('buckets', this.bucket)); this.go('/buckets'); }, true);
  }

  async toggleTravel() {
    if (this.travel.children.length) {
      put(this.travel);
      this.travelButton.setAttribute('aria-expanded', 'false');
      if (this.at) this.moveTo('');
    } else await attempt(() => this.openTravel());
  }

  async openTravel() {
    this.travelButton.setAttribute('aria-expanded', 'true');
    put(this.travel, await slider(this.bucket, this.at, (at) => this.moveTo(at), this.signal));
  }

  moveTo(at) {
    this.at = at;
    this.picked.clear();
    this.selection();
    history.replaceState(null, '', `/bucket${query({ b: this.bucket, p: this.prefix, at, q: this.search })}`);
    this.writeTools.hidden = this.readOnly;
    this.load();
  }

  // With "Show deleted", the deleted objects follow the others. Their cursor is an object.
  async page(cursor) {
    const listing = { prefix: this.prefix, cursor, at: this.at, versions: this.deleted && !this.at ? 'true' : '' };
    this.request?.abort();
    this.request = new AbortController();
    const signal = AbortSignal.any([this.signal, this.request.signal]);
    if (this.search) return searchObjects(this.bucket, this.search, listing, signal);
    const page = cursor?.deleted ? { items: [], prefixes: [] }
      : await get(path('objects', this.bucket) + query({ ...listing, versions: '', delimiter: '/', limit: PAGE }), signal);
    if (!listing.versions || page.next) return page;
    const { items, next } = await get(path('deleted', this.bucket) + query({ prefix: this.prefix, cursor: cursor?.deleted }), signal);
    return { ...page, items: [...page.items, ...items], next: next && { deleted: next } };
  }

  // Everything of the first page again, with what was picked kept.
  async load() {
    this.turn = (this.turn ?? 0) + 1;
    const mine = this.turn;
    this.hits.show(this.at ? '' : this.search);
    put(this.past, this.at ? pastNote(() => { put(this.travel); this.travelButton.setAttribute('aria-expanded', 'false'); this.moveTo(''); }) : null);
    try {
      const page = await this.page();
      if (mine !== this.turn) return;
      this.rows = [];
      this.draw(page);
    } catch (why) {
      if (why.name !== 'AbortError' && mine === this.turn) put(this.list, failed(why, () => this.load()));
    }
  }

  draw(page) {
    const isFolder = (item) => item.key.endsWith('/') && !item.size && !item.marker;
    const items = page.items.filter((item) => item.latest !== false && !(isFolder(item) && item.key === this.prefix));
    const rows = [...page.prefixes.map((prefix) => ({ prefix })), ...items.map((object) => (isFolder(object) ? { prefix: object.key } : { object }))];
    this.rows.push(...rows);
    if (!this.rows.length && !page.next) {
      put(this.list, this.nothing());
      return;
    }
    const all = h('input', { type: 'checkbox', 'aria-label': 'Select all', onchange: () => this.pickAll(all.checked) });
    const body = h('tbody', {}, this.rows.map((row) => (row.prefix ? this.folder(row.prefix) : this.file(row.object))));
    const more = page.next && h('div', { class: 'row' }, h('button', { type: 'button', onclick: () => attempt(async () => this.draw(await this.page(page.next))) }, this.search ? 'Continue search' : 'Show more'),
      h('span', { class: 'quiet' }, `${count(this.rows.length)} ${this.search ? 'found so far' : 'shown'}, sorted by name`));
    put(this.list, h('div', { class: 'scroll' }, h('table', { class: 'compact' },
      h('thead', {}, h('tr', {}, h('th', { class: 'pick' }, all), h('th', { scope: 'col' }, 'Name'),
        h('th', { class: 'num', scope: 'col' }, figure('Size', 'Object size, before replication.')),
        h('th', { class: 'narrow-hide', scope: 'col' }, figure('Modified', 'Time of the write, as recorded in the log.')),
        h('th', { class: 'narrow-hide', scope: 'col' }, figure('CID', 'IPFS content identifier. Identical content has the same CID.')),
        h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))), body)), more);
    this.fresh.clear();
    this.selection();
  }

  nothing() {
    if (this.search) return empty('file', 'No matching objects', h('p', {}, 'No name in this folder or its subfolders contains ', h('strong', {}, this.search), '.'));
    if (this.at) return empty('clock', 'No objects at this time', h('p', {}, 'Move the slider to choose another time.'));
    if (this.readOnly) return empty('folder', 'No objects');
    if (this.prefix) return empty('folder', 'This folder is empty', h('p', {}, 'Drop files here to upload them to ', h('code', {}, this.prefix), '.'));
    const command = `aws s3 cp cat.jpg s3://${this.bucket}/`;
    return empty('upload', 'This bucket is empty', h('p', {}, 'Drop files here, choose ', h('strong', {}, 'Upload'), ', or use an S3 client:'),
      h('div', { class: 'row tight' }, h('pre', { class: 'grow', tabindex: '0' }, command), copyButton(command, 'command')));
  }

  check(id, label) {
    const box = h('input', { type: 'checkbox', 'aria-label': `Select ${label}`, checked: this.picked.has(id), onchange: () => { if (box.checked) this.picked.add(id); else this.picked.delete(id); this.selection(); } });
    box.dataset.id = id;
    return h('td', { class: 'pick' }, box);
  }

  folder(prefix) {
    const name = prefix.slice(this.prefix.length);
    return h('tr', {}, this.check(`p${prefix}`, name), h('td', { class: 'name' }, h('a', { href: bucketUrl(this.bucket, prefix, this.at) }, icon('folder'), name)),
      h('td', { class: 'num quiet' }, '–'), h('td', { class: 'narrow-hide' }), h('td', { class: 'narrow-hide' }), h('td', {}));
  }

  file(object) {
    const name = object.key.slice(this.prefix.length) || object.key;
    const which = this.at ? { at: this.at } : {};
    const link = h('td', { class: 'name' }, h('a', { href: objectUrl(this.bucket, object.key, this.at) }, icon('file'), h('span', {}, name)));
    if (object.marker) {
      return h('tr', {}, h('td', { class: 'pick' }), link, h('td', { class: 'num' }, h('span', { class: 'badge bad' }, icon('trash'), 'deleted')),
        h('td', { class: 'narrow-hide quiet' }, ago(object.at)), h('td', { class: 'narrow-hide' }),
        h('td', { class: 'num' }, !this.readOnly && h('button', { class: 'small', type: 'button', 'aria-label': `Restore ${name}`, onclick: () => this.undelete([{ id: object.id }], leaf(object.key)) }, icon('back'), 'Restore')));
    }
    return h('tr', { class: this.fresh.has(object.key) ? 'fresh' : '' }, this.check(`k${object.key}`, name), link,
      h('td', { class: 'num' }, bytes(object.size)),
      h('td', { class: 'narrow-hide quiet', title: moment(object.at) }, ago(object.at)),
      h('td', { class: 'narrow-hide' }, h('button', { class: 'plain small cid', type: 'button', title: object.cid, 'aria-label': `${short(object.cid)}: copy the CID of ${name}`, onclick: () => copy(object.cid, 'CID') }, short(object.cid))),
      h('td', { class: 'num' }, h('a', { class: 'button plain small', href: contentUrl(object, which), download: name, 'aria-label': `Download ${name}` }, icon('download'))));
  }

  pickAll(on) {
    for (const box of this.list.querySelectorAll('tbody input[type=checkbox]')) {
      box.checked = on;
      if (on) this.picked.add(box.dataset.id);
      else this.picked.delete(box.dataset.id);
    }
    this.selection();
  }

  chosen() {
    const of = (letter) => [...this.picked].filter((id) => id[0] === letter).map((id) => id.slice(1));
    return { keys: of('k'), prefixes: of('p') };
  }

  selection() {
    if (!this.picked.size) {
      put(this.trays);
      return;
    }
    const keys = [...this.picked].map((id) => id.slice(1));
    const moved = () => {
      this.picked.clear();
      this.selection();
      this.load();
    };
    put(this.trays, h('div', { class: 'tray row', role: 'region', 'aria-label': 'Selection' }, h('strong', {}, `${count(this.picked.size)} selected`),
      h('div', { class: 'row end' },
        h('button', { type: 'button', class: 'primary', onclick: () => attempt(() => downloadZip(this.bucket, keys, this.at)) }, icon('download'), 'Download zip'),
        !this.readOnly && keys.length === 1 && h('button', { type: 'button', onclick: () => rename(this.bucket, keys[0], moved) }, icon('edit'), 'Rename'),
        !this.readOnly && h('button', { type: 'button', onclick: () => transfer('Move', this.bucket, keys, [{ bucket: this.bucket, prefix: '', name: this.bucket }], moved) }, icon('folder'), 'Move'),
        this.readOnly ? null : h('button', { type: 'button', class: 'danger', onclick: () => this.removeChosen() }, icon('trash'), 'Delete'),
        h('button', { type: 'button', onclick: () => { this.picked.clear(); this.pickAll(false); } }, 'Clear'))));
  }

  removeChosen() {
    const { keys, prefixes } = this.chosen();
    form('Delete', [h('p', {}, `${many(keys.length, 'object')}${prefixes.length ? ` and everything in ${many(prefixes.length, 'folder')}` : ''} will be deleted. You can restore deleted objects during the retention period.`)],
      'Delete', async () => {
        const chosen = [...keys, ...prefixes];
        const all = await deletionUrls(this.bucket, chosen);
        for (const url of all) await ask('DELETE', url);
        this.picked.clear();
        this.load();
        queueMicrotask(() => toast(`${many(all.length, 'object')} deleted`, { action: h('button', { class: 'small', type: 'button', onclick: () => this.undelete(chosen.map(lastDeletion), many(all.length, 'object')) }, 'Undo') }));
      }, true);
  }

  async undelete(targets, name) {
    await attempt(() => restore(this.bucket, targets, name));
    this.load();
  }

  upload(files) {
    upload(inBucket(this.bucket), this.prefix, files);
    this.input.value = '';
  }

  soon() {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => { this.load(); attempt(() => this.about()); }, SETTLE_MS);
  }

  // What anybody changes here is seen at once.
  follow(position) {
    if (this.signal.aborted) return;
    events({ stream: `bucket/${this.bucket}`, from: position ? position + 1 : undefined }, {
      signal: this.signal,
      onEvent: ({ line }) => {
        // The rename of a folder has no key, and can affect any listing.
        const key = line.body?.key ?? (line.kind === 'ext' ? this.prefix : '');
        if (this.at || this.search || !key.startsWith(this.prefix) || line.kind === 'upload.part') return;
        if (line.kind === 'object.put') {
          this.fresh.add(key);
          if (line.body.via?.protocol !== 'web') say(`${key} was uploaded`);
        }
        this.soon();
      },
    });
  }
}

export default async function bucket(context) {
  await new Browser(context).start();
}
