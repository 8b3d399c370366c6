// Plan: an inventory, what follows from it, and pictures of it. It stays in this page unless it is saved to a bucket.

import { ask, get, path, post, send } from '../api.js';
import { h, icon, put } from '../dom.js';
import { objectUrl } from '../facts.js';
import { answers, mistakes, tiles, verdict } from '../planned.js';
import { attempt, card, failed, field, form, say, toast, waiting } from '../ui.js';

const VIEWS = { rack: 'Racks, front', rear: 'Racks, rear', power: 'Power', network: 'Network' };
const TEXT_BYTES = 1 << 20;
// What was typed is there again when a person comes back to the page.
let kept;

const dark = () => (document.documentElement.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')) === 'dark';

// Pictures of what `asked` says: an SVG is shown as an image, in which no script runs.
function gallery(asked, signal) {
  const frame = h('div', { class: 'scroll drawn', tabindex: '0', role: 'region', 'aria-label': 'Diagram' });
  const save = h('a', { class: 'button small' }, icon('download'), 'SVG');
  let view = 'rack';
  let url;
  let turn = 0;
  const draw = async () => {
    const own = turn += 1;
    try {
      const made = await post(path('plan', 'draw'), { ...asked(), view, colours: dark() ? 'dark' : 'light' }, signal);
      if (own !== turn) return;
      URL.revokeObjectURL(url);
      url = URL.createObjectURL(new Blob([made.svg], { type: 'image/svg+xml' }));
      put(frame, h('img', { src: url, width: Math.ceil(made.width), height: Math.ceil(made.height), alt: `${VIEWS[view]} diagram. The tables on this page contain the same data.` }));
      Object.assign(save, { href: url, download: `${view}.svg` });
    } catch (why) {
      if (why.name !== 'AbortError' && own === turn) put(frame, failed(why, draw));
    }
  };
  const choose = Object.entries(VIEWS).map(([name, text]) => h('label', { class: 'choice' },
    h('input', { type: 'radio', name: 'view', value: name, checked: name === view, onchange: () => { view = name; draw(); } }), text));
  const colours = new MutationObserver(draw);
  colours.observe(document.documentElement, { attributes: true, attributeFilter: ['data-theme'] });
  signal.addEventListener('abort', () => { colours.disconnect(); URL.revokeObjectURL(url); });
  draw();
  return card('Diagrams', save, h('fieldset', { class: 'row tight choices' }, h('legend', { class: 'unseen' }, 'Diagram type'), choose), frame);
}

// What a few failures do, in a person's words.
function whatIf(asked, signal) {
  const answer = h('div', { role: 'status' });
  const words = h('input', { id: 'f-words', name: 'words', required: true, maxLength: 1000, autocomplete: 'off', spellcheck: false, class: 'grow' });
  const submit = async (event) => {
    event.preventDefault();
    try {
      const told = await post(path('plan', 'what-if'), { ...asked(), words: words.value }, signal);
      put(answer, h('div', { class: 'stack' },
        h('p', {}, verdict(told.verdict), ` ${told.why.join(' → ')}`),
        told.later && h('p', {}, 'Then: ', verdict(told.later), ` ${told.why_later.join(' → ')}`),
        h('p', { class: 'quiet' }, `Interpreted as: ${told.understood}.`)));
    } catch (why) {
      if (why.name !== 'AbortError') put(answer, failed(why));
    }
  };
  return card('What if …', null, h('form', { class: 'stack', onsubmit: submit },
    h('label', { htmlFor: 'f-words' }, 'Failure scenario, such as “unplug router”'),
    h('div', { class: 'row' }, words, h('button', { type: 'submit' }, 'Simulate')), answer));
}

async function fromBucket(bucket, key, signal) {
  const blob = await (await ask('GET', path('objects', bucket, key), { signal, headers: { range: `bytes=0-${TEXT_BYTES}` } })).blob();
  if (blob.size > TEXT_BYTES) throw new Error(`${bucket}/${key} is too large for an inventory`);
  return blob.text();
}

const place = (at) => [field('Bucket', 'bucket', { required: true, value: at?.bucket ?? '', spellcheck: false }), field('Key', 'key', { required: true, value: at?.key ?? 'lab.toml', spellcheck: false })];

export default async function plan({ root, signal, params }) {
  const text = h('textarea', { id: 'f-inventory', rows: 9, spellcheck: false, autocomplete: 'off', class: 'mono inventory', 'aria-describedby': 'inventory-hint' });
  const live = h('input', { type: 'checkbox', id: 'f-live' });
  const results = h('div', { class: 'stack results' });
  let at = params.get('b') && params.get('k') ? { bucket: params.get('b'), key: params.get('k') } : undefined;
  let own = new AbortController();

  const check = async () => {
    own.abort();
    own = new AbortController();
    const stop = AbortSignal.any([own.signal, signal]);
    const now = { inventory: text.value, live: live.checked };
    kept = now;
    put(results, waiting(4));
    try {
      const told = await post(path('plan', 'check'), now, stop);
      if (told.mistakes.length) {
        put(results, mistakes(told.mistakes, jump));
        return;
      }
      const asked = () => now;
      put(results, tiles(told), gallery(asked, stop), whatIf(asked, stop), answers(told));
      say('Inventory checked');
    } catch (why) {
      if (why.name !== 'AbortError') put(results, failed(why, check));
    }
  };
  const jump = (line) => {
    const lines = text.value.split('\n');
    const start = lines.slice(0, line - 1).reduce((sum, one) => sum + one.length + 1, 0);
    text.focus();
    text.setSelectionRange(start, start + (lines[line - 1] ?? '').length);
  };
  const take = (value) => {
    text.value = value;
    return check();
  };
  const running = () => attempt(async () => {
    at = undefined;
    live.checked = true;
    await take((await get(path('plan', 'cluster'), signal)).inventory);
  });
  const read = (file) => file && attempt(async () => {
    if (file.size > TEXT_BYTES) throw new Error(`${file.name} is too large for an inventory`);
    live.checked = false;
    await take(await file.text());
  });
  const open = () => form('Open an inventory', place(at), 'Open', async ({ bucket, key }) => {
    const found = await fromBucket(bucket, key, signal);
    at = { bucket, key };
    live.checked = false;
    take(found);
  });
  const save = () => form('Save the inventory', place(at), 'Save', async ({ bucket, key }) => {
    await send(path('objects', bucket, key), new Blob([text.value]), { type: 'application/toml', signal });
    at = { bucket, key };
    queueMicrotask(() => toast('Saved', { action: h('a', { href: objectUrl(bucket, key) }, `${bucket}/${key}`) }));
  });
  const picked = h('input', { type: 'file', accept: '.toml,text/plain', hidden: true, 'aria-label': 'Local file', onchange: () => { read(picked.files[0]); picked.value = ''; } });
  const editor = card('Inventory', h('div', { class: 'row tight' },
    h('button', { type: 'button', class: 'small', onclick: running }, icon('cluster'), 'This cluster'),
    h('button', { type: 'button', class: 'small', onclick: () => picked.click() }, icon('file'), 'File …'),
    h('button', { type: 'button', class: 'small', onclick: open }, icon('buckets'), 'Open …'),
    h('button', { type: 'button', class: 'small', onclick: save }, icon('upload'), 'Save …')),
  h('form', { class: 'stack', onsubmit: (event) => { event.preventDefault(); check(); } },
    h('label', { htmlFor: 'f-inventory', class: 'unseen' }, 'Inventory in lab.toml format'), text, picked,
    h('p', { class: 'quiet', id: 'inventory-hint' }, 'Paste or drop a lab.toml file, or start from this cluster. ', h('code', {}, 'stead plan init'), ' writes a full example. The inventory is not stored unless you save it.'),
    h('div', { class: 'row' }, h('button', { type: 'submit', class: 'primary' }, 'Check'),
      h('label', { class: 'row tight' }, live, 'Include live cluster state'))));
  editor.addEventListener('dragover', (event) => {
    if (!event.dataTransfer.types.includes('Files')) return;
    event.preventDefault();
    editor.classList.add('drop');
  });
  editor.addEventListener('dragleave', () => editor.classList.remove('drop'));
  editor.addEventListener('drop', (event) => {
    editor.classList.remove('drop');
    // Text that is dragged goes where it is dropped.
    if (!event.dataTransfer.files.length) return;
    event.preventDefault();
    read(event.dataTransfer.files[0]);
  });
  put(root, h('h1', {}, 'Plan'), editor, results);
  if (at) await attempt(async () => take(await fromBucket(at.bucket, at.key, signal)));
  else if (kept) {
    live.checked = kept.live;
    await take(kept.inventory);
  } else await running();
}
