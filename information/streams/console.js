// @ts-check
// The console page for streams, their events, the causes of an event, and subscriptions.

/** @typedef {{id: string, stream: string, version: number | null, type: string, data: unknown, at: string, actor: string}} StreamEvent */
/** @typedef {{name: string, source: string, webhook: string | null, pending: number, dead_letters: number, error: string | null}} Subscription */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function streams({ root, signal, params, kit, go }) {
  const { ago, attempt, button, card, confirmButton, empty, get, h, path, post, put, query, remove, table } = kit;
  /** @type {(text: string, to: Record<string, unknown>) => HTMLElement} */
  const link = (text, to) => h('a', { href: `/streams${query(to)}` }, text);
  /** @param {StreamEvent[]} all */
  const events = (all) => table(['Event', 'Type', 'Data', 'Time', 'Causes'], all.map(({ id, stream, version, type, data, at, actor }) => [
    version ? `${stream}@${version}` : stream, type, h('code', {}, JSON.stringify(data).slice(0, 500)), `${ago(at)}, by ${actor}`, link(id, { why: id }),
  ]));
  const [stream, why, dead] = ['stream', 'why', 'dead'].map((name) => params.get(name));
  const cards = [];
  if (why) {
    const { chain, complete } = await get(path('causes') + query({ of: why }), signal);
    cards.push(card(`Causes of ${why}`, null, events(chain), complete ? null : h('p', {}, 'Earlier causes are hidden or missing.')));
  }
  if (stream) {
    const backward = params.get('backward') === 'true' || null;
    const page = await get(path('streams', stream) + query({ after: params.get('version'), backward }), signal);
    const order = backward ? link('Oldest first', { stream }) : link('Newest first', { stream, backward: true });
    const more = page.more ? h('p', {}, link(backward ? 'Earlier events' : 'Later events', { stream, backward, version: page.next })) : null;
    cards.push(card(`Events of ${stream}`, order, events(page.events), more));
  }
  if (dead) {
    /** @type {{position: number, error: string, at: string, event: StreamEvent | null}[]} */
    const letters = await get(path('subscriptions', dead, 'dead-letters') + query({ after: params.get('position') }), signal);
    const position = letters.at(-1)?.position;
    const later = position ? await get(path('subscriptions', dead, 'dead-letters') + query({ after: position }), signal) : [];
    const more = later.length ? link('More dead letters', { dead, position }) : null;
    const rows = letters.map(({ position, error, at, event }) => [event ? link(`${event.stream} ${event.type}`, { why: event.id }) : String(position), ago(at), error]);
    cards.push(card(`Dead letters of ${dead}`, more, table(['Event', 'Failed', 'Error'], rows)));
  }

  /** @type {[{streams: {name: string, version: number, updated: string}[], next: string | null}, Subscription[]]} */
  const [page, subscriptions] = await Promise.all([get(path('streams') + query({ after: params.get('after') }), signal), get(path('subscriptions'), signal)]);
  const rows = page.streams.map(({ name, version, updated }) => [link(name, { stream: name }), String(version), ago(updated)]);
  const none = empty('log', 'No streams', h('p', {}, 'Create one with ', h('code', {}, 'stead stream append STREAM TYPE JSON'), '.'));
  cards.push(card('All streams', page.next ? link('More streams', { after: page.next }) : null, rows.length ? table(['Stream', 'Version', 'Updated'], rows) : none));
  const reload = () => go('/streams');
  const subscribers = subscriptions.map(({ name, source, webhook, pending, dead_letters: letters, error }) => [
    name, source, webhook ?? 'Listeners', error ? `${pending}: ${error}` : String(pending), letters ? link(String(letters), { dead: name }) : '0',
    [
      letters ? button('Retry', () => attempt(() => post(path('subscriptions', name, 'retry')).then(reload)), name) : null,
      confirmButton('Delete', name, 'Its position and dead letters are lost. The events remain.', () => remove(path('subscriptions', name)).then(reload)),
    ],
  ]);
  if (subscribers.length) cards.push(card('Subscriptions', null, table(['Subscription', 'Source', 'Delivers to', 'Pending', 'Dead letters', 'Actions'], subscribers)));
  put(root, h('h1', {}, 'Streams'), ...cards);
}
