// @ts-check
// The console page that searches the logs of nodes and apps.

/** @typedef {{time: string, node: string, level: string | null, app: string | null, instance: string | null, text: string}} Line */
/** @typedef {{lines: Line[], truncated: boolean, unavailable: {node: string, reason: string}[]}} Result */

const LEVELS = { '': 'Nodes and apps', debug: 'Nodes only', warn: 'Node warnings and errors', error: 'Node errors' };
const PERIODS = { '': 'Any time', '15m': 'Last 15 minutes', '1h': 'Last hour', '1d': 'Last day', '7d': 'Last week' };
/** @type {Record<string, string>} */
const BADGES = { warn: 'badge warn', error: 'badge bad' };

/** Drops colors, and makes other control characters visible. @param {string} text */
function printable(text) {
  // oxlint-disable-next-line no-control-regex
  const plain = text.replace(/\x1b\[[0-9;]*m/g, '');
  return plain.replace(/(?!\t)[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** @param {import('../web/assets/js/kit.js').PageContext} context */
export default async function logs({ root, signal, params, kit }) {
  const { card, empty, failed, field, get, h, icon, moment, path, put, query, waiting } = kit;
  /** @param {string} label @param {string} name @param {Record<string, string>} options */
  const select = (label, name, options) => h('div', { class: 'field' }, h('label', { htmlFor: `f-${name}` }, label),
    h('select', { id: `f-${name}`, name }, Object.entries(options).map(([value, text]) => h('option', { value, selected: value === params.get(name) }, text))));
  /** @param {string} label @param {string} name */
  const input = (label, name) => field(label, name, { value: params.get(name) ?? '', spellcheck: false });
  /** @param {Line} line */
  const row = ({ time, node, level, app, instance, text }) => h('li', {},
    h('div', { class: 'row tight quiet' }, h('time', { dateTime: time }, moment(time)), node,
      h('span', { class: level ? BADGES[level] ?? 'badge' : 'badge on' }, level ?? `${app} ${instance}`)),
    h('code', {}, printable(text)));
  /** @param {Result} result */
  const render = ({ lines, truncated, unavailable }) => [
    unavailable.map(({ node, reason }) => h('div', { class: 'note' }, icon('warn'), h('p', {}, `Lines from ${node} are missing: ${reason}.`))),
    lines.length ? h('ol', { class: 'log-lines', 'aria-label': 'Log lines' }, lines.map(row).reverse()) : empty('log', 'No lines match'),
    truncated && h('p', { class: 'quiet' }, 'Earlier lines also match. Narrow the search to see them.'),
  ];
  const results = h('div', { class: 'stack' });
  let latest = 0;
  /** @param {Event} [event] */
  const search = async (event) => {
    event?.preventDefault();
    const [own, filter] = [++latest, query(Object.fromEntries(new FormData(form)))];
    history.replaceState(null, '', `/logs${filter}`);
    put(results, waiting());
    const content = await get(`${path('logs')}${filter}`, signal).then(render, (why) => failed(why));
    if (own === latest) put(results, content);
  };
  const form = h('form', { class: 'row filters', role: 'search', onsubmit: search },
    input('Text', 'text'), input('Node', 'node'), input('App', 'app'), select('Source', 'level', LEVELS), select('Period', 'since', PERIODS),
    h('button', { type: 'submit', class: 'primary' }, 'Search'));
  put(root, h('h1', {}, 'Logs'), form, card('Newest first', null, results));
  await search();
}
