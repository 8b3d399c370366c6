// @ts-check
// The console page for schemas, their bindings, and the graph of links around an object.

/** @typedef {{name: string, version: number, cid: string, added: string, types: string[], source: string, migration: object[]}} Version */
/** @typedef {{field: string, cid: string, path: string | null, event: string | null, superseded: boolean, ambiguous: boolean}} Related */
/** @typedef {{path: string, outgoing: Related[], incoming: Related[], truncated: boolean, unavailable: string[]}} Links */
/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */

const DRAWN = 12;

/**
 * The page of the object or event at the other end of a link.
 * @param {Related} link
 */
const target = ({ path, event }) => (event ? `/streams?why=${event}` : `/types?object=${encodeURIComponent(path ?? '')}`);

/** @param {Related} link */
const label = ({ path, cid }) => path ?? cid;

/** @param {Related} link */
const version = ({ path, superseded, ambiguous }) => (path ? (superseded && 'Earlier') || 'Current' : 'Deleted or hidden') + (ambiguous ? ', ambiguous' : '');

/**
 * Draws incoming links on the left and outgoing links on the right.
 * @param {PageContext['kit']} kit
 * @param {Links} links
 */
function graph({ s }, { path, incoming, outgoing }) {
  const height = 44 * Math.max(1, Math.min(DRAWN, Math.max(incoming.length, outgoing.length)));
  /** @type {(text: string, x: number, y: number, anchor: string) => Element} */
  const caption = (text, x, y, anchor) => s('text', { x, y, fill: 'currentColor', 'font-size': 13, 'text-anchor': anchor, 'dominant-baseline': 'middle' }, text.length > 32 ? `…${text.slice(-31)}` : text);
  /** @type {(links: Related[], side: number) => Element[]} */
  const column = (all, side) => all.slice(0, DRAWN).flatMap((link, index, shown) => {
    const y = ((index + 0.5) * height) / shown.length;
    return [
      s('line', { x1: 500 + 120 * side, y1: height / 2, x2: 500 + 250 * side, y2: y, stroke: 'currentColor', opacity: 0.4 }),
      caption(side < 0 ? `${label(link)} →` : `→ ${label(link)}`, 500 + 256 * side, y, side < 0 ? 'end' : 'start'),
    ];
  });
  return s('svg', { viewBox: `0 0 1000 ${height}`, role: 'img', 'aria-label': `The links of ${path}` }, ...column(incoming, -1), ...column(outgoing, 1), caption(path, 500, height / 2, 'middle'));
}

/** @param {PageContext} context */
export default async function types({ root, signal, params, kit, go }) {
  const { ago, card, cidText, empty, failed, field, get, h, path, put, query, table } = kit;
  /** @type {[Version[], {kind: string, name: string, type: string}[]]} */
  const [all, bindings] = await Promise.all([get(path('schemas'), signal), get(path('bindings'), signal)]);
  const rows = all.map(({ name, version: latest, cid, types: names }) => [h('a', { href: `/types?schema=${name}` }, name), String(latest), cidText(cid), names.join(', ')]);
  const none = empty('share', 'No schemas', h('p', {}, 'Add one with ', h('code', {}, 'stead schema add NAME FILE'), '.'));
  const cards = [card('Schemas', null, rows.length ? table(['Schema', 'Version', 'CID', 'Types'], rows) : none)];
  const selected = all.find(({ name }) => name === params.get('schema'))?.name;
  /** @type {Version[]} */
  const versions = selected ? await get(path('schemas', selected), signal) : [];
  for (const { version: number, added, source, migration } of versions.reverse()) {
    const steps = migration.length ? h('pre', { tabIndex: 0 }, migration.map((step) => JSON.stringify(step)).join('\n')) : null;
    cards.push(card(`${selected} version ${number}, added ${ago(added)}`, null, h('pre', { tabIndex: 0 }, source), steps));
  }
  if (bindings.length) cards.push(card('Bindings', null, table(['Kind', 'Name', 'Type'], bindings.map(({ kind, name, type }) => [kind, name, type]))));

  const object = params.get('object');
  const search = h('form', {}, field('Object', 'object', { value: object ?? '', placeholder: 'BUCKET/KEY or doc:DATABASE/COLLECTION/ID', required: true }), h('button', { type: 'submit' }, 'Show links'));
  search.addEventListener('submit', (/** @type {Event} */ event) => {
    event.preventDefault();
    void go(`/types${query({ object: new FormData(search).get('object') })}`);
  });
  /** @param {Links} links */
  const show = (links) => {
    /** @type {(direction: string) => (link: Related) => unknown[]} */
    const row = (direction) => (link) => [direction, link.field, link.path ? h('a', { href: target(link) }, link.path) : cidText(link.cid), version(link)];
    const related = [...links.outgoing.map(row('Links to')), ...links.incoming.map(row('Linked from'))];
    const warnings = links.unavailable.map((name) => h('p', {}, `Database ${name} could not be searched. Links from its documents are missing.`));
    return related.length ? [graph(kit, links), table(['Direction', 'Field', 'Object or event', 'Version of the target'], related), links.truncated ? h('p', {}, 'More links exist.') : null, ...warnings] : [h('p', {}, 'No links'), ...warnings];
  };
  const found = object ? await get(path('links') + query({ of: object }), signal).then(show, (why) => [failed(why)]) : [];
  put(root, h('h1', {}, 'Types'), ...cards, card('Relationships', null, search, ...found));
}
