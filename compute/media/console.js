// @ts-check
// The console page that shows shared displays, and sets the volume of speakers.

/** @typedef {import('../../operations/web/assets/js/kit.js').PageContext} PageContext */
/** @typedef {{name: string, node: string, modes: string[], volume: number | null, users: string[], problem: string | null}} Share */

/** @type {Record<string, string>} */
const MODES = { view: 'View', control: 'Control' };

/** @param {Share} share */
function status({ problem, users }) {
  if (problem) return `Unavailable: ${problem}`;
  return users.length ? `In use by ${users.join(', ')}` : 'Idle';
}

/** @param {PageContext} context @param {Share} speaker */
function volumeSlider({ kit: { ask, attempt, h, path } }, { name, volume }) {
  const slider = h('input', { type: 'range', min: 0, max: 100, value: volume, 'aria-label': `Volume of ${name}` });
  const save = () => ask('PUT', path('speakers', name, 'volume'), { body: { percent: Number(slider.value) } });
  slider.addEventListener('change', () => attempt(save, `Set the volume of ${name} to ${slider.value}%`));
  return slider;
}

/** @param {PageContext} context @param {string} name */
async function showDisplay(context, name) {
  const { root, params, kit: { h, loadScreen, path, put } } = context;
  const control = params.get('mode') === 'control';
  const { screenCard } = await loadScreen();
  const sessions = path('displays', name, 'sessions');
  put(root, h('h1', {}, `Display ${name}`), screenCard(context, control ? 'Control' : 'View only', sessions, { control }, !control));
}

/** @param {PageContext} context */
export default async function media(context) {
  const { root, params, signal, me, kit: { card, empty, get, h, path, put, query, rowActions, table } } = context;
  const selected = params.get('display');
  if (selected) return showDisplay(context, selected);
  /** @type {{speakers: Share[], displays: Share[]}} */
  const { speakers, displays } = await get(path('media'), signal);
  const none = (/** @type {string} */ kind) => empty('play', `No ${kind}s`, me.administrator
    ? h('p', {}, 'Share one with ', h('code', {}, `stead ${kind} share NAME --node NODE`), '.')
    : h('p', {}, 'An administrator can give you access.'));
  const links = (/** @type {Share} */ { name, modes }) => rowActions(modes.map((mode) =>
    h('a', { class: 'button small', href: `/media${query({ display: name, mode })}`, 'aria-label': `${MODES[mode]} ${name}` }, MODES[mode])));
  const displayRows = displays.map((share) => [share.name, share.node, status(share), links(share)]);
  const speakerRows = speakers.map((share) => [share.name, share.node, status(share), volumeSlider(context, share)]);
  return put(root, h('h1', {}, 'Speakers and displays'),
    card('Displays', null, displays.length ? table(['Display', 'Node', 'Status', 'Actions'], displayRows) : none('display')),
    card('Speakers', null, speakers.length ? table(['Speaker', 'Node', 'Status', 'Volume'], speakerRows) : none('speaker'),
      speakers.length > 0 && h('p', { class: 'quiet' }, 'Play audio with ', h('code', {}, 'stead speaker play NAME FILE'), '.')));
}
