// @ts-check
// The form fields of a schedule with retention. Module pages load it with `kit.loadSchedule()`.

import { select, variants } from './controls.js';
import { h } from './dom.js';
import { many } from './format.js';
import { lossList } from './losses.js';
import { field, form } from './ui.js';

/** @typedef {{cron?: string | null, time_zone?: string | null, keep_daily?: number, keep_weekly?: number, keep_monthly?: number}} Calendar */
/** @typedef {{every_secs: number | null, keep: number, calendar?: Calendar}} Schedule */

/** @type {[number, string][]} */
const UNITS = [[86400, 'day'], [3600, 'hour'], [60, 'minute'], [1, 'second']];
/** @type {['keep_daily' | 'keep_weekly' | 'keep_monthly', string][]} */
const RULES = [['keep_daily', 'daily'], ['keep_weekly', 'weekly'], ['keep_monthly', 'monthly']];

/** The largest unit that divides an interval. @param {number} seconds */
const unitOf = (seconds) => UNITS.find(([size]) => seconds % size === 0) ?? UNITS[3];

/** `HH:MM`, if a cron expression means one time of each day. @param {string | null} [cron] */
function dailyTime(cron) {
  return /^(\d+) (\d+) \* \* \*$/.exec(cron ?? '')?.slice(1).reverse().map((part) => part.padStart(2, '0')).join(':');
}

/** @param {Schedule} schedule */
export function describeTiming({ every_secs: seconds, calendar }) {
  const time = dailyTime(calendar?.cron);
  if (calendar?.cron) return `${time ? `Daily at ${time}` : calendar.cron} (${calendar.time_zone ?? 'UTC'})`;
  if (!seconds) return 'Manual';
  const [size, unit] = unitOf(seconds);
  return `Every ${seconds === size ? unit : many(seconds / size, unit)}`;
}

/** @param {Schedule} schedule */
export function describeRetention({ keep, calendar = {} }) {
  return [`${keep} newest`, ...RULES.filter(([rule]) => calendar[rule]).map(([rule, word]) => `${calendar[rule]} ${word}`)].join(', ');
}

/** Read the values with {@link readSchedule}. @param {Schedule} schedule @param {boolean} [allowManual] */
export function scheduleFields({ every_secs: seconds, keep, calendar = {} }, allowManual = false) {
  const [size] = unitOf(seconds || 86400);
  const zone = () => field('Time zone', 'time_zone', { required: true, value: calendar.time_zone ?? (calendar.cron ? 'UTC' : Intl.DateTimeFormat().resolvedOptions().timeZone) });
  /** @type {(...fields: unknown[]) => Node} */
  const row = (...fields) => h('div', { class: 'fields' }, fields);
  /** @type {Parameters<typeof variants>[2]} */
  const timings = {
    interval: ['At an interval', () => row(field('Every', 'every', { type: 'number', min: 1, required: true, value: (seconds || 86400) / size }),
      select('Unit', 'unit', UNITS.map(([own, unit]) => [String(own), `${unit}s`]), String(size)))],
    daily: ['Daily at a fixed time', () => row(field('Time of day', 'time', { type: 'time', required: true, value: dailyTime(calendar.cron) ?? '03:00' }), zone())],
    cron: ['By a cron expression', () => row(field('Cron expression', 'cron', { required: true, value: calendar.cron ?? '0 3 * * 0' }), zone())],
  };
  if (allowManual) timings.manual = ['Only manually', () => null];
  const timing = calendar.cron ? (dailyTime(calendar.cron) ? 'daily' : 'cron') : (seconds || !allowManual ? 'interval' : 'manual');
  return [variants('Schedule', 'timing', timings, timing), row(
    field('Keep newest', 'keep', { type: 'number', min: 1, required: true, value: keep }),
    RULES.map(([rule, word]) => field(`Keep ${word}`, rule, { type: 'number', min: 0, max: 65535, value: calendar[rule] ?? 0 })))];
}

/**
 * Saves a schedule, after a question if that will delete snapshots.
 * @param {{kind: string, name: string, key: string}} resource `key` is the schedule's table in `stead dump`.
 * @param {Schedule} schedule @param {() => Promise<void>} save
 */
export async function confirmSchedule({ kind, name, key }, { every_secs: seconds, keep, calendar = {} }, save) {
  const counts = Object.fromEntries(RULES.map(([rule]) => [rule, calendar[rule] || null]));
  const changes = { every: seconds ? `${seconds}s` : null, cron: calendar.cron ?? null, time_zone: calendar.time_zone ?? null, keep, ...counts };

  const losses = await lossList([{ change: 'define', kind, name, values: { [key]: changes } }]);
  if (losses) form('Shorten this retention?', [losses], 'Shorten', save, true);
  else await save();
}

/** `every_secs` is null without an interval. @param {Record<string, string>} values @param {Schedule} previous @returns {Schedule} */
export function readSchedule(values, previous) {
  const cron = values.time ? `${values.time.split(':').map(Number).reverse().join(' ')} * * *` : values.cron;
  const rules = Object.fromEntries(RULES.map(([rule]) => [rule, Number(values[rule])]));
  return {
    every_secs: values.every ? Number(values.every) * Number(values.unit) : null,
    keep: Number(values.keep),
    calendar: { cron, time_zone: values.time_zone ?? previous.calendar?.time_zone, ...rules },
  };
}
