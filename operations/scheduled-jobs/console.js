// @ts-check
// The console page that lists scheduled jobs.

/** @typedef {{kind: string, name: string, schedule: string, keeps: string | null, last_run: string | null, next_run: string | null, running: boolean, error: string | null}} Job */

/** @param {Job} job */
function state(job) {
  if (job.error) return `Failed: ${job.error}`;
  if (job.running) return 'Running';
  return job.next_run ? 'Waiting' : 'Paused';
}

/** @param {import('../web/assets/js/kit.js').PageContext} context */
export default async function schedules({ root, signal, kit }) {
  const { card, empty, get, h, moment, path, put, table } = kit;
  /** @type {{jobs: Job[], unknown: Record<string, string>}} */
  const { jobs, unknown } = await get(path('schedules'), signal);
  const rows = jobs.map((job) =>
    [job.kind, job.name, job.schedule, job.keeps ?? '', job.last_run ? moment(job.last_run) : 'Never', job.next_run ? moment(job.next_run) : '', state(job)]);
  put(
    root,
    h('h1', {}, 'Schedules'),
    card('Jobs', null, rows.length
      ? table(['Job', 'Name', 'Schedule', 'Keeps', 'Last run', 'Next run', 'State'], rows)
      : empty('clock', 'No jobs', h('p', {}, 'Add one with ', h('code', {}, 'stead snapshot schedule'), '.'))),
    ...Object.entries(unknown).map(([node, error]) => h('p', {}, `The jobs of node ${node} are unknown: ${error}`)),
  );
}
