// @ts-check
// The console page that lists, adds, tries and deletes language models.

/** @typedef {{purpose: string, access: string, context_tokens: number}} Settings */
/** @typedef {{name: string, state: string, settings: Settings, file: {origin: string, size_bytes: number} | null, endpoint: {url: string} | null, problem: string | null}} Model */

/** @param {import('../../operations/web/assets/js/kit.js').PageContext} context */
export default async function models({ root, signal, kit, go }) {
  const { ask, attempt, badge, button, bytes, card, confirmButton, dialog, empty, field, form, get, h, path, post, put } = kit;
  const { query, remove, rowActions, select, send, table, textArea, toast } = kit;
  const reload = () => go('/inference');
  /** @param {Model} model */
  const added = (model) => {
    if (model.problem) toast(model.problem, { bad: true });
    reload();
  };
  const upload = () => {
    const progress = h('progress', { value: 0, 'aria-label': 'Upload progress' });
    const fields = [field('Name', 'name', { required: true }), field('GGUF file', 'file', { type: 'file', accept: '.gguf', required: true }), progress];
    form('Upload a model', fields, 'Upload', async (/** @type {{name: string, file: File}} */ { name, file }) => {
      const onProgress = (/** @type {number} */ sent) => progress.setAttribute('value', String(sent / file.size));
      added(await send(path('models', name) + query({ origin: file.name, size: file.size }), file, /** @type {object} */ ({ onProgress, signal })));
    });
  };
  const connect = () => form('Add an external model', [
    h('p', {}, 'Requests to this model, and their text, leave the cluster.'),
    field('Name', 'name', { required: true }),
    field('Base URL', 'url', { type: 'url', required: true }, 'It usually ends in /v1.'),
    field('Model on that server', 'model', { required: true }),
    field('Secret', 'secret', {}, 'The name of the secret that holds its API key.'),
    select('Purpose', 'purpose', { chat: 'Chat', embedding: 'Embedding' }),
  ], 'Add', async (/** @type {Record<string, string>} */ { name, url, model, secret, purpose }) => {
    const body = { endpoint: { url, model, secret: secret || null }, settings: { purpose } };
    added(await (await ask('PUT', path('models', name, 'endpoint'), /** @type {object} */ ({ body }))).json());
  });
  /** @param {string} name */
  const run = (name) => form(`Try ${name}`, [textArea('Text', 'text')], 'Send', async (/** @type {{text: string}} */ { text }) => {
    const { reply, embedding } = await post(path('models', name, 'run'), { text, max_tokens: 128 }, signal);
    dialog(`Result of ${name}`, h('p', {}, reply ?? `${embedding.length} dimensions: ${embedding.slice(0, 4).join(', ')}, …`));
  });
  /** @type {Model[]} */
  const all = await get(path('models'), signal);
  const rows = all.map(({ name, state, settings, file, endpoint }) => [
    name,
    `${settings.purpose}, ${settings.context_tokens} tokens`,
    badge(state, state === 'running' ? 'on' : state === 'failed' ? 'bad' : ''),
    file ? `${file.origin} (${bytes(file.size_bytes)})` : endpoint?.url,
    settings.access === 'users' ? 'All users' : 'By role',
    rowActions(
      button('Try', () => run(name), name),
      ['starting', 'running', 'failed'].includes(state) && button('Stop', () => attempt(() => post(path('models', name, 'stop')).then(reload)), name),
      confirmButton('Delete', name, 'It moves to the trash, and requests to it fail.', () => remove(path('models', name)).then(reload)),
    ),
  ]);
  const none = empty('file', 'No models', h('p', {}, 'Upload one, or run ', h('code', {}, 'stead model add NAME hf:OWNER/REPO/FILE.gguf'), '.'));
  const tools = rowActions(button('Upload a model', upload), button('Add an external model', connect));
  put(root, h('h1', {}, 'Models'), card('All models', tools, rows.length ? table(['Model', 'Purpose', 'State', 'Source', 'Access', 'Actions'], rows) : none));
}
