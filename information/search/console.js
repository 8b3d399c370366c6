// @ts-check
// The console page that searches documents and answers questions. Administrators also manage the indexes here.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{bucket: string, current: boolean, model: string | null} & Record<'indexed' | 'pending' | 'skipped' | 'partial' | 'passages' | 'embedded', number>} Index */

const REFRESH_MS = 2000;

/** @param {PageContext} context */
function indexCard({ signal, kit }) {
  const { ask, bucketNames, button, card, checkbox, chosen, confirmButton, count, dialog, failed, field, form, get, h, notice, path, picker, put, remove, rowActions, table } = kit;
  const body = h('div', { class: 'stack' });
  /** @param {string} bucket */
  const showSkipped = async (bucket) => {
    /** @type {{items: {key: string, reason: string, package: string | null, partial: boolean}[], next: string | null}} */
    const { items, next } = await get(path('indexes', bucket, 'skipped'), signal);
    const rows = items.map((item) => [item.key, item.partial ? 'In part' : 'Name only', item.reason, item.package ?? '']);
    dialog(`Skipped in ${bucket}`, [table(['Object', 'Read', 'Reason', 'Package to install'], rows), next && h('p', {}, 'The command stead index skipped lists the rest.')], [], true);
  };
  /** @param {Index} index */
  const row = ({ bucket, current, indexed, pending, skipped, partial, passages, embedded, model }) => [
    bucket, current ? 'Current' : `Indexing, ${count(pending)} pending`, count(indexed), model ? `${model} (${count(embedded)} of ${count(passages)} passages)` : 'None',
    rowActions(skipped + partial > 0 && button(`${count(skipped + partial)} skipped`, () => showSkipped(bucket), bucket),
      confirmButton('Remove', `the index of ${bucket}`, 'Its documents stay, but can no longer be found.', () => remove(path('indexes', bucket)).then(load)))];
  /** @param {{indexes: Index[], problems: string[]}} list */
  const render = ({ indexes, problems }) => [problems.map((problem) => notice('warn', problem)),
    indexes.length ? table(['Bucket', 'State', 'Documents', 'Model', 'Actions'], indexes.map(row)) : h('p', {}, 'No bucket is indexed.')];
  let timer = 0;
  const load = async () => {
    try {
      /** @type {Parameters<typeof render>[0]} */
      const list = await get(path('indexes'), signal);
      put(body, render(list));
      clearTimeout(timer);
      if (!list.indexes.every((index) => index.current)) timer = setTimeout(load, REFRESH_MS);
    } catch (why) {
      if (!signal.aborted) put(body, failed(why, load));
    }
  };
  const fields = () => [picker('Bucket', 'bucket', bucketNames()), field('Embedding model', 'model', {}, 'Optional. It adds search by meaning.'),
    checkbox('Include encrypted objects, whose text each node then stores unencrypted', 'encrypted')];
  const add = () => form('Index a bucket', fields(), 'Index', async (/** @type {Record<string, string>} */ values, /** @type {HTMLFormElement} */ element) => {
    await ask('PUT', path('indexes', values.bucket), { body: { model: values.model || null, encrypted: chosen(element, 'encrypted').length > 0 } });
    await load();
  });
  load();
  return card('Indexed buckets', button('Index a bucket', add), body);
}

/** @param {PageContext} context */
export default async function search(context) {
  const { root, signal, params, me, kit } = context;
  const { card, empty, failed, get, h, notice, path, post, put, query, waiting } = kit;
  const { hitList } = await kit.loadHits();
  const results = h('div', { class: 'stack', 'aria-live': 'polite' });
  const input = h('input', { type: 'search', value: params.get('q') ?? '', required: true, placeholder: 'Words or a question', 'aria-label': 'Search in documents' });
  const nothing = () => empty('search', 'Nothing found');
  /** @param {string[]} warnings */
  const notices = (warnings) => warnings.map((text) => notice('warn', kit.capital(text)));
  const find = async () => {
    const { hits, truncated, warnings } = await get(path('search') + query({ q: input.value, limit: 30 }), signal);
    const more = truncated && h('p', { class: 'quiet' }, 'More documents match. Narrow the search to see them.');
    return [notices(warnings), hits.length ? card('Documents', null, hitList(hits, me), more) : nothing()];
  };
  const answer = async () => {
    const reply = await post(path('ask'), { question: input.value }, signal);
    return [notices(reply.warnings), reply.answer === null ? nothing() : [
      card('Answer', null, h('p', { class: 'answer' }, reply.answer), h('p', { class: 'quiet' }, `The model ${reply.model} can be wrong, so check the sources.`)),
      card('Sources', null, hitList(reply.sources, me))]];
  };
  let latest = 0;
  /** @param {() => Promise<unknown>} work */
  const show = async (work) => {
    const own = ++latest;
    history.replaceState(null, '', `/search${query({ q: input.value })}`);
    put(results, waiting());
    const content = await work().catch((why) => failed(why));
    if (own === latest) put(results, content);
  };
  /** @param {SubmitEvent} event */
  const onsubmit = (event) => {
    event.preventDefault();
    show(event.submitter === askButton ? answer : find);
  };
  const askButton = h('button', { type: 'submit' }, 'Ask');
  put(root, h('h1', {}, 'Search'),
    h('form', { class: 'row search', role: 'search', onsubmit }, input, h('button', { type: 'submit', class: 'primary' }, 'Search'), askButton),
    results, me.administrator && !me.read_only && indexCard(context));
  if (input.value) await show(find);
}
