// @ts-check
// The console page for databases: a list, a table browser, and a query editor with charts.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {PageContext['kit']} Kit */
/** @typedef {null | number | bigint | string} Cell */
/** @typedef {{columns: string[], rows: Cell[][], changes: number}} Result */
/** @typedef {(sql: string, parameters?: Cell[]) => Promise<Result[]>} Run */
/** @typedef {{name: string, created: string, size_bytes: number, history_bytes: number, history_max_bytes: number, oldest: string}} Database */

const PAGE_ROWS = 50;
const PREVIEW_CHARACTERS = 80;
const BROWSER_VALUE_BYTES = 65536;
const MAX_BARS = 50;
const MAX_POINTS = 10000;
const MAX_SERIES = 6;
const TABLES = `select name from pragma_table_list
  where schema = 'main' and type <> 'shadow' and name not glob 'sqlite_*' order by name glob 'stead_*', name`;
const COLUMNS = 'select name, type, pk, "notnull" from pragma_table_xinfo(?) where hidden <> 1';

/** @param {string} name */
const quote = (name) => `"${name.replaceAll('"', '""')}"`;
/** @param {Cell} cell */
const isNumber = (cell) => typeof cell === 'number' || typeof cell === 'bigint';

/**
 * A JSON reviver that keeps 64-bit integers exact.
 * @param {string} _key
 * @param {unknown} value
 * @param {{source?: string}} [context]
 */
function exactInteger(_key, value, { source = '' } = {}) {
  return typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value;
}

/**
 * Returns a function that shows the content that `load` returns, or its error. The latest call wins.
 * @param {Kit} kit
 * @param {HTMLElement} element
 */
function loader({ failed, put }, element) {
  let latest = 0;
  return async (/** @type {() => Promise<unknown>} */ load) => {
    const call = ++latest;
    element.setAttribute('aria-busy', 'true');
    const content = await load().catch((error) => failed(error));
    if (call !== latest) return;
    // Paging and sorting replace the button that has the focus.
    const focused = element.querySelector(':focus')?.getAttribute('data-control');
    put(element, content).removeAttribute('aria-busy');
    if (focused) /** @type {HTMLElement | null} */ (element.querySelector(`[data-control="${focused}"]`))?.focus();
  };
}

/**
 * @param {Kit} kit
 * @param {string} label
 * @param {Element[]} headings
 * @param {Cell[][]} rows
 */
function grid({ dialog, h }, label, headings, rows) {
  /** @param {Cell} value */
  const cell = (value) => {
    if (value === null) return h('td', { class: 'quiet' }, h('i', {}, 'NULL'));
    const text = String(value);
    if (text.length <= PREVIEW_CHARACTERS) return h('td', { class: isNumber(value) ? 'num' : null }, text);
    const onclick = () => dialog('Value', h('pre', { class: 'line', tabindex: '0' }, text), [], true);
    const more = h('button', { type: 'button', class: 'plain small', 'aria-label': 'Show the whole value', onclick }, '…');
    return h('td', {}, text.slice(0, PREVIEW_CHARACTERS), more);
  };
  for (const [index, heading] of headings.entries()) heading.classList.toggle('num', rows.some((row) => isNumber(row[index])));
  const body = h('tbody', {}, rows.map((row) => h('tr', {}, row.map(cell))));
  const table = h('table', { class: 'compact data' }, h('thead', {}, h('tr', {}, headings)), body);
  return h('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': label }, table);
}

/**
 * @param {Kit} kit
 * @param {{offset: number, shown: number, more: boolean, total?: number}} page
 * @param {(offset: number) => void} show
 */
function pager({ count, h }, { offset, shown, more, total }, show) {
  // A disabled button would lose the keyboard focus.
  /** @type {(label: string, enabled: boolean, step: number) => Node} */
  const button = (label, enabled, step) => h('button', {
    type: 'button', class: 'small', 'aria-disabled': String(!enabled), data: { control: label }, onclick: () => enabled && show(offset + step),
  }, label);
  const range = `Rows ${count(offset + 1)}–${count(offset + shown)}${total ? ` of ${count(total)}` : ''}`;
  return h('div', { class: 'row' }, h('span', { class: 'quiet grow' }, shown ? range : 'No rows'),
    (more || offset > 0) && [button('Previous', offset > 0, -PAGE_ROWS), button('Next', more, PAGE_ROWS)]);
}

/**
 * Plots values over their labels if those are all numbers or all dates, and in row order otherwise.
 * @param {Kit} kit
 * @param {string} name
 * @param {Cell[][]} pairs
 */
function lineChart({ h, line }, name, pairs) {
  if (pairs.length < 2) return h('p', { class: 'quiet' }, 'A line chart needs at least two values.');
  const positions = pairs.map(([x]) => (isNumber(x) ? Number(x) : Date.parse(/^\d{4}-\d\d.*/.exec(String(x))?.[0] ?? '')));
  const scaled = positions.every(Number.isFinite);
  const points = pairs.map(([label, y], row) => ({ label, x: scaled ? positions[row] : row, y: Number(y) })).sort((a, b) => a.x - b.x);
  const values = points.map(({ y }) => y);
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const floor = Math.min(low, 0);
  const chart = line(points.map(({ x, y }) => [x, y - floor]), { label: name, format: String, height: 110, large: true });
  chart.setAttribute('aria-label', `${name}: ${points.length} values from ${low} to ${high}`);
  /** @param {unknown[]} labels */
  const axis = (...labels) => h('div', { class: 'axis quiet' }, labels.map((label) => h('span', {}, String(label))));
  return h('div', { class: 'plot' }, axis(high === floor ? '' : high, floor), chart, axis(points[0].label, points[points.length - 1].label));
}

/**
 * @param {Kit} kit
 * @param {string} name
 * @param {Cell[][]} pairs
 */
function barChart({ h }, name, pairs) {
  const longest = Math.max(...pairs.map(([, value]) => Math.abs(Number(value)))) || 1;
  return h('ul', { class: 'bars', 'aria-label': name }, pairs.map(([label, value]) => {
    const bar = h('i', { class: Number(value) > 0 ? null : 'second' });
    bar.style.width = `${(100 * Math.abs(Number(value))) / longest}%`;
    const caption = h('div', { class: 'axis' }, h('span', {}, String(label ?? 'NULL')), h('strong', {}, String(value)));
    return h('li', {}, caption, h('div', { class: 'bar' }, bar));
  }));
}

/**
 * One chart for each numeric column after the first, which has the labels.
 * @param {Kit} kit
 * @param {string} kind
 * @param {Result} result
 */
function charts(kit, kind, { columns, rows }) {
  const { count, h } = kit;
  const [draw, limit] = kind === 'Line' ? [lineChart, MAX_POINTS] : [barChart, MAX_BARS];
  const series = columns
    .map((name, index) => ({ name, pairs: rows.slice(0, limit).map((row) => [row[0], row[index]]).filter(([, value]) => value !== null) }))
    .filter(({ pairs }, index) => index > 0 && pairs.length && pairs.every(([, value]) => isNumber(value)));
  if (!series.length) return h('p', { class: 'quiet' }, 'A chart needs labels in the first column and numbers in another.');
  return [
    series.slice(0, MAX_SERIES).map(({ name, pairs }) => [h('h3', {}, `${name} by ${columns[0]}`), draw(kit, name, pairs)]),
    rows.length > limit && h('p', { class: 'quiet' }, `The chart shows the first ${count(limit)} rows.`),
    series.length > MAX_SERIES && h('p', { class: 'quiet' }, `Only the first ${MAX_SERIES} numeric columns are charted.`),
  ];
}

/**
 * @param {Kit} kit
 * @param {Result} result
 */
function resultView(kit, { columns, rows, changes }) {
  const { h, many } = kit;
  if (!columns.length) return h('p', { class: 'result' }, changes ? `${many(changes, 'row')} changed` : 'Done');
  const element = h('div', { class: 'stack' });
  const load = loader(kit, element);
  /** @type {(offset: number) => Promise<void>} */
  const show = (offset) => load(async () => {
    const page = rows.slice(offset, offset + PAGE_ROWS);
    const more = offset + PAGE_ROWS < rows.length;
    const headings = columns.map((name) => h('th', { scope: 'col' }, name));
    return [grid(kit, 'Result', headings, page), pager(kit, { offset, shown: page.length, more, total: rows.length }, show)];
  });
  show(0);
  return element;
}

/**
 * @param {Kit} kit
 * @param {Run} run
 * @param {string} example
 * @param {() => void} onSuccess
 */
function editor(kit, run, example, onSuccess) {
  const { card, h, put, say } = kit;
  const [output, figure] = [h('div', { class: 'stack' }), h('div', { class: 'stack spare' })];
  const load = loader(kit, output);
  /** @type {Result | undefined} */
  let charted;
  const draw = () => put(figure, charted && kind.value !== 'None' && charts(kit, kind.value, charted));
  const kind = h('select', { id: 'chart', onchange: draw }, ['None', 'Line', 'Bar'].map((name) => h('option', {}, name)));
  const submit = h('button', { type: 'submit', class: 'primary' }, 'Run');
  /** @param {SubmitEvent} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    // A repeated key press must not run a write twice.
    if (output.hasAttribute('aria-busy')) return;
    charted = undefined;
    submit.setAttribute('aria-disabled', 'true');
    await load(async () => {
      const results = await run(input.value);
      charted = results.filter(({ columns }) => columns.length).at(-1);
      say('Query finished');
      onSuccess();
      return results.map((result) => resultView(kit, result));
    });
    submit.removeAttribute('aria-disabled');
    draw();
  };
  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && !event.repeat && form.requestSubmit();
  const input = h('textarea', {
    class: 'inventory mono', rows: 6, required: true, spellcheck: false, autocapitalize: 'off', placeholder: example, 'aria-label': 'SQL', onkeydown,
  });
  const hint = h('span', { class: 'quiet grow' }, 'Ctrl+Enter runs all statements as one transaction.');
  const form = h('form', { class: 'stack', onsubmit }, input, h('div', { class: 'row' }, submit, hint));
  return card('Query', [h('label', { htmlFor: 'chart' }, 'Chart'), kind], h('div', { class: 'stack' }, form, figure, output));
}

/**
 * The table browser. `refresh` reloads the list of tables and the current page.
 * @param {PageContext} context
 * @param {Run} run
 */
function browser({ kit, params }, run) {
  const { card, empty, h, put, table } = kit;
  const element = h('div', { class: 'stack' });
  const load = loader(kit, element);
  const initial = { offset: 0, sort: '', descending: false };
  let view = { ...initial, name: params.get('table') ?? (params.get('name') === 'system' ? 'buckets' : '') };
  /** @type {(change: Partial<typeof view>) => Promise<void>} */
  const show = (change) => {
    view = { ...view, ...change };
    return load(page);
  };
  const choose = () => {
    params.set('table', picker.value);
    history.replaceState(null, '', `?${params}`);
    show({ ...initial, name: picker.value });
  };
  const picker = h('select', { id: 'table', onchange: choose });

  async function page() {
    const { name, offset, sort, descending } = view;
    if (!name) return empty('buckets', 'No tables', h('p', {}, 'Create one with ', h('code', {}, 'CREATE TABLE'), '.'));
    const [{ rows: columns }] = await run(COLUMNS, [name]);
    const names = columns.map(([column]) => String(column));
    const values = names.map(quote).map((column) => `iif(octet_length(${column}) > ?1, format('(%,d bytes)', octet_length(${column})), ${column})`);
    const order = names.includes(sort) ? `order by ${quote(sort)} ${descending ? 'desc' : 'asc'}` : '';
    const [{ rows }] = await run(`select ${values} from ${quote(name)} ${order} limit ?2 offset ?3`, [BROWSER_VALUE_BYTES, PAGE_ROWS + 1, offset]);
    const [direction, arrow] = descending ? ['descending', '↓'] : ['ascending', '↑'];
    const headings = names.map((column, index) => {
      const onclick = () => show({ offset: 0, sort: column, descending: column === sort && !descending });
      const button = h('button', { type: 'button', class: 'plain small', data: { control: index }, onclick },
        column, column === sort && h('span', { 'aria-hidden': 'true' }, arrow));
      return h('th', { scope: 'col', 'aria-sort': column === sort ? direction : null }, button);
    });
    const definitions = columns.map(([column, type, key, required]) => [column, type, key ? 'Primary key' : required ? 'Not null' : '']);
    const shown = rows.slice(0, PAGE_ROWS);
    return [
      h('details', {}, h('summary', {}, 'Columns'), table(['Column', 'Type', 'Constraint'], definitions)),
      grid(kit, `Rows of ${name}`, headings, shown),
      pager(kit, { offset, shown: shown.length, more: rows.length > PAGE_ROWS }, (to) => show({ offset: to })),
    ];
  }

  const refresh = () => load(async () => {
    const names = (await run(TABLES))[0].rows.map(([name]) => String(name));
    if (!names.includes(view.name)) view = { ...initial, name: names[0] ?? '' };
    put(picker, names.map((name) => h('option', { value: name, selected: name === view.name }, name))).disabled = !names.length;
    return page();
  });
  return { refresh, element: card('Tables', [h('label', { htmlFor: 'table' }, 'Table'), picker], element) };
}

/**
 * @param {PageContext} context
 * @param {string} name
 */
async function database(context, name) {
  const { kit, root, signal, title } = context;
  const { ask, get, h, moment, path, put } = kit;
  /** @type {Database | undefined} */
  const info = name === 'system' ? undefined : await get(path('databases', name), signal);
  const onchange = () => {
    notice.hidden = !time.value;
    tables.refresh();
  };
  const time = h('input', { id: 'at', type: 'datetime-local', step: 1, onchange });
  const notice = h('p', { class: 'past', hidden: true }, `You are reading a past state and cannot write. The history starts at ${moment(info?.oldest)}.`);
  /** @type {Run} */
  const run = async (sql, parameters = []) => {
    if (time.validity.badInput) throw new Error('complete or clear the time in "As of"');
    const at = time.value ? new Date(time.value).toISOString() : undefined;
    const response = await ask('POST', path('databases', name, 'sql'), { body: { sql, parameters, at }, signal });
    return JSON.parse(await response.text(), exactInteger).results;
  };
  const tables = browser(context, run);
  const now = h('button', { type: 'button', onclick: () => { time.value = ''; onchange(); } }, 'Now');
  const tools = info ? [h('label', { htmlFor: 'at' }, 'As of'), time, now] : h('span', { class: 'badge' }, 'Read-only');
  const example = info ? 'select name from sqlite_schema' : 'select bucket, sum(size) from objects group by 1';
  title(name);
  put(root, h('a', { href: '/databases' }, 'All databases'), h('div', { class: 'row' }, h('h1', {}, name), h('div', { class: 'row end' }, tools)),
    notice, editor(kit, run, example, () => info && tables.refresh()), tables.element);
  await tables.refresh();
}

/** @param {PageContext} context */
export default async function databases(context) {
  const { go, kit, me, params, root, signal } = context;
  const { ago, bytes, card, field, form, get, h, icon, path, post, put, table } = kit;
  const selected = params.get('name');
  if (selected) return database(context, selected);
  /** @param {string} name */
  const url = (name) => `/databases?name=${encodeURIComponent(name)}`;
  /** @type {Database[]} */
  const all = await get(path('databases'), signal);
  const rows = all.map(({ name, size_bytes: size, history_bytes: used, history_max_bytes: budget, created }) => [
    h('a', { href: url(name) }, name), bytes(size), `${bytes(used)} of ${bytes(budget)}`, ago(created),
  ]);
  rows.push([[h('a', { href: url('system') }, 'system'), ' ', h('span', { class: 'badge' }, 'Cluster state, read-only')], '–', '–', '–']);
  const onclick = () => form('New database', field('Name', 'name', { required: true }), 'Create', async (/** @type {{name: string}} */ { name }) => {
    await post(path('databases', name));
    go(url(name));
  });
  const create = !me.read_only && h('button', { type: 'button', class: 'primary end', onclick }, icon('plus'), 'New database');
  put(root, h('div', { class: 'row' }, h('h1', {}, 'Databases'), create), card('All databases', null, table(['Database', 'Size', 'History', 'Created'], rows)));
}
