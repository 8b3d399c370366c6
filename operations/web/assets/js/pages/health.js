// Health: what the node checks by itself, what a person can ask it to check, and what it measured.

import { get, path, steps } from '../api.js';
import { line, past } from '../chart.js';
import { h, icon, put } from '../dom.js';
import { ago, bytes, count, decimal, many, moment, rate, watts } from '../format.js';
import { healthBadge } from '../health.js';
import { lossList } from '../losses.js';
import { attempt, capital, card, failed, figure, form, toast, waiting } from '../ui.js';

const FORMATS = { '1/s': (n) => `${decimal(n)}/s`, 'B/s': rate, ms: (n) => `${decimal(n)} ms`, B: bytes, W: watts };
const NAMES = {
  requests: 'Requests', bytes_in: 'Inbound', bytes_out: 'Outbound', errors: 'Errors', put_p50_ms: 'Median PUT latency', get_p50_ms: 'Median GET latency', rss_bytes: 'Memory', space_free: 'Free space', log_position: 'Log position', power_watts: 'Power',
};
const DAY_S = 86400;
const VERDICTS = { ok: ['good', 'ok', 'badge on'], warn: ['warn', 'warning', 'badge warn'], fail: ['bad', 'failed', 'badge bad'] };
// A check that passed with advice, such as an unencrypted disk.
const NOTE = ['info', 'note', 'badge'];
const REFRESH_MS = 5000;

function checks(doctor) {
  return h('ul', { class: 'bars' }, h('li', {}, h('p', {}, healthBadge(doctor.health))), doctor.checks.map((check) => {
    const [sign, word, style] = check.verdict === 'ok' && check.next ? NOTE : VERDICTS[check.verdict] ?? VERDICTS.warn;
    return h('li', { class: 'check' }, h('span', { class: style }, icon(sign), word),
      h('div', {}, h('strong', {}, capital(check.name)), ' ', h('span', { class: 'quiet' }, check.message), check.next ? h('p', {}, check.next) : null));
  }));
}

function charts(set) {
  // Where nothing is configured that measures power, there is nothing to say of it.
  const shown = set.series.filter(({ name, points }) => name !== 'power_watts' || points.length);
  return h('div', { class: 'tiles charts' }, shown.map((series) => {
    const format = FORMATS[series.unit] ?? ((n) => count(Math.round(n)));
    const label = NAMES[series.name] ?? capital(series.name.replaceAll('_', ' '));
    const last = series.points.at(-1)?.[1];
    return h('div', { class: 'tile' }, h('div', { class: 'label' }, label), h('div', { class: 'big' }, figure(last === undefined ? '–' : format(last), series.what || `Sampled every ${set.step_s} s since the node started.`)),
      line(series.points, { label, format, height: 48 }));
  }));
}

// A button that does long work, with its progress and its result in words.
function work(name, what, url, body, words, reload) {
  const bar = h('progress', { max: 1, hidden: true, 'aria-label': name });
  const result = h('p', { class: 'result', role: 'status' });
  const button = h('button', { type: 'button', onclick: async () => {
    button.disabled = true;
    bar.hidden = false;
    bar.removeAttribute('value');
    put(result);
    await attempt(async () => {
      const answer = await steps(url, body, ({ done, total }) => {
        bar.max = total || 1;
        if (total) bar.value = done;
      });
      put(result, words(answer));
      toast(words(answer));
    });
    bar.hidden = true;
    button.disabled = false;
    reload();
  } }, name);
  return h('div', { class: 'stack' }, h('div', { class: 'row' }, h('p', { class: 'grow quiet' }, what), button), bar, result);
}

/**
 * @typedef {{state: string, kind: string, bucket: string, key: string, id?: string}} Affected
 * @typedef {{lost: number, unverified: number, degraded: number, skipped: number, affected: Affected[]}} References
 * @typedef {{blocks: number, bytes: number, complete: boolean, damaged: object[], lost: object[], unlinked_packs: string[], references?: References}} Scrub
 */

/**
 * @param {Scrub} report
 * @returns {string}
 */
function scrubbed(report) {
  const problems = [
    [report.damaged.length, 'damaged block'], [report.unlinked_packs.length, 'deleted pack'], [report.lost.length, 'damaged log or journal segment'],
    ...['lost', 'unverified', 'degraded', 'skipped'].map((state) => [report.references?.[state], `${state} object`]),
  ].filter(([number]) => number > 0).map(([number, noun]) => many(number, noun));
  if (!report.complete) problems.push('interrupted');
  return `${many(report.blocks, 'block')} read, ${bytes(report.bytes)}: ${problems.join(', ') || 'no errors found'}`;
}

/**
 * @param {Scrub | undefined} report
 * @returns {HTMLElement | null}
 */
function affected(report) {
  const objects = report?.references?.affected ?? [];
  if (!objects.length) return null;
  return h('details', {}, h('summary', {}, 'Affected objects'), h('ul', {}, objects.map(({ state, kind, bucket, key, id }) =>
    h('li', {}, `${capital(state)} ${kind} `, h('code', {}, bucket ? `${bucket}/${key}` : key), id ? ` (${id})` : null))));
}

const collected = (answer) => `${many(answer.deleted, 'block')} ${answer.dry_run ? 'would be' : ''} freed, ${bytes(answer.deleted_bytes)}`.replace('  ', ' ');

function lately(known) {
  const last = (of, words, none) => (of ? [figure(ago(of.at), `Finished ${moment(of.at)}.`), `: ${words(of)}`] : none);
  return h('dl', { class: 'facts' }, h('dt', {}, 'Last scrub'), h('dd', {}, last(known.scrub, scrubbed, 'never'), affected(known.scrub)), h('dt', {}, 'Last garbage collection'), h('dd', {}, last(known.gc, collected, 'none since startup')),
    h('dt', {}, 'Sealed segments'), h('dd', {}, figure(count(known.sealed_segments), 'Log segments that are compressed, signed and stored as blocks.')),
    known.checkpoint ? [h('dt', {}, 'Write-ahead log'), h('dd', {}, figure(bytes(known.checkpoint.wal_bytes), 'Acknowledged writes that are replayed after a crash. Checkpoints truncate this log.'))] : null);
}

function chores(reload) {
  const sure = async () => form('Collect garbage', [h('p', {}, 'Permanently deletes unreferenced blocks and history older than the retention period. Versioned, locked and pinned data is kept.'),
    await lossList([{ change: 'collect' }])], 'Collect', async () => {
    const answer = await steps(path('gc'), {});
    queueMicrotask(() => toast(collected(answer)));
    reload();
  }, true);
  return [
    work('Scrub now', 'Verifies every block and finds objects with missing blocks.', path('scrub'), {}, scrubbed, reload),
    work('Dry run', 'Reports how much space garbage collection would free.', path('gc'), { dry_run: true }, collected, reload),
    h('div', { class: 'row' }, h('p', { class: 'grow quiet' }, 'Deletes unreferenced blocks and expired history.'), h('button', { type: 'button', class: 'danger', onclick: sure }, 'Collect garbage')),
  ];
}

function storage(view, status) {
  const { total, free, used } = view.space;
  const other = Math.max(0, total - free - used);
  const part = (n, kind) => {
    const bar = h('i', { class: kind });
    bar.style.width = `${total ? (n / total) * 100 : 0}%`;
    return bar;
  };
  return h('div', { class: 'stack' },
    h('div', { class: 'bar split', role: 'img', 'aria-label': `${bytes(used)} used by Stead, ${bytes(other)} by other files, ${bytes(free)} free` }, part(used, ''), part(other, 'second')),
    h('dl', { class: 'facts' },
      h('dt', {}, 'Used by Stead'), h('dd', {}, figure(bytes(used), 'Size of this node’s pack files.')),
      h('dt', {}, 'Other files'), h('dd', {}, figure(bytes(other), 'Other usage of the same file system.')),
      h('dt', {}, 'Free'), h('dd', {}, figure(`${bytes(free)} of ${bytes(total)}`, 'Free space on the data directory’s file system.')),
      status?.blocks ? [h('dt', {}, 'Blocks'), h('dd', {}, figure(`${count(status.blocks.blocks)} in ${many(status.blocks.packs, 'pack')}`, 'Counted by the block index.'))] : null,
      status?.data ? [h('dt', {}, 'Directory'), h('dd', {}, h('code', {}, status.data))] : null));
}

export default async function health({ root, signal, me }) {
  const slots = Object.fromEntries(['checks', 'upkeep', 'storage', 'charts'].map((name) => [name, h('div', {}, waiting(4))]));
  const again = h('button', { type: 'button', class: 'small', onclick: () => fill('checks', async () => checks(await get(path('doctor'), signal))) }, 'Check again');
  const fill = async (name, make) => {
    try {
      put(slots[name], await make());
    } catch (why) {
      if (why.name !== 'AbortError') put(slots[name], failed(why, () => fill(name, make)));
    }
  };
  put(root, h('h1', {}, 'Health'), h('section', { class: 'stack', 'aria-label': 'Metrics' }, slots.charts),
    h('div', { class: 'columns' }, card('Health checks', again, slots.checks), h('div', { class: 'stack' }, card('Storage', null, slots.storage), card('Maintenance', null, h('div', { class: 'stack' }, slots.upkeep, me.may_operate && chores(() => { keep(); again.click(); }))))));
  const keep = () => fill('upkeep', async () => lately(await get(path('upkeep'), signal)));
  const measured = past(Object.keys(NAMES), DAY_S);
  const chart = () => fill('charts', async () => charts(await measured(signal)));
  const timer = setInterval(() => { if (!document.hidden && !slots.charts.contains(document.activeElement)) chart(); }, REFRESH_MS);
  signal.addEventListener('abort', () => clearInterval(timer));
  const stored = async () => {
    const [view, status] = await Promise.all([get(path('overview'), signal), get(path('status'), signal).catch(() => null)]);
    return storage(view, status);
  };
  await Promise.all([chart(), fill('storage', stored), keep(), fill('checks', async () => checks(await get(path('doctor'), signal)))]);
}
