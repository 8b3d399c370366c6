// @ts-check
// The console page that lists functions, calls them and shows their output.

/** @typedef {{public: boolean, every_secs: number | null, calendar?: {cron: string}, events: string[], origins: string[], key: string | null}} Settings */
/** @typedef {{name: string, size_bytes: number, deployed: string, settings: Settings, activity: {calls: number, failures: number, lines: [string, string][]}}} Info */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function functions({ root, signal, params, kit, go }) {
  const { ago, attempt, button, bytes, card, confirmButton, dialog, empty, get, h, path, post, put, remove, table } = kit;
  /** @param {string} name */
  const call = (name) => attempt(async () => {
    const result = await post(path('functions', name, 'call'));
    dialog(`${name} returned ${result.status}`, h('pre', {}, result.body));
  });
  /** @type {Info[]} */
  const all = await get(path('functions'), signal);
  const rows = all.map(({ name, size_bytes: size, deployed, settings, activity }) => [
    h('a', { href: `/functions?name=${name}` }, name),
    `${bytes(size)}, ${ago(deployed)}`,
    [settings.public ? 'public requests' : 'requests', settings.calendar?.cron ?? (settings.every_secs && `every ${settings.every_secs} s`), ...settings.events].filter(Boolean).join(', '),
    [settings.key && 'the API', ...settings.origins].filter(Boolean).join(', ') || 'Nothing',
    `${activity.calls} (${activity.failures} failed)`,
    [button('Call', () => call(name), name), confirmButton('Delete', name, 'Its triggers stop.', () => remove(path('functions', name)).then(() => go('/functions')))],
  ]);
  const none = empty('file', 'No functions', h('p', {}, 'Deploy one with ', h('code', {}, 'stead fn deploy FILE.wasm'), '.'));
  const cards = [card('All functions', null, rows.length ? table(['Function', 'Deployed', 'Triggers', 'May reach', 'Calls', 'Actions'], rows) : none)];
  const selected = all.find(({ name }) => name === params.get('name'))?.name;
  if (selected) {
    /** @type {Info} */
    const { activity } = await get(path('functions', selected), signal);
    cards.push(card(`Output of ${selected}`, null, h('pre', { tabIndex: 0 }, activity.lines.map((line) => line.join(' ')).join('\n') || 'No output')));
  }
  put(root, h('h1', {}, 'Functions'), ...cards);
}
