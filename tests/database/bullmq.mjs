// Runs plain, delayed, prioritized, retried, failing and dependent BullMQ jobs, and prints their results.
import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";

const [port, username, password] = process.argv.slice(2);
const options = { connection: { host: "127.0.0.1", port: Number(port), username, password } };
const queue = new Queue("numbers", options);
const events = new QueueEvents("numbers", { ...options, lastEventId: "0-0" });
const flows = new FlowProducer(options);

async function run(job) {
  if (job.name === "sum") return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value);
  if (job.name === "failing") throw new Error("always fails");
  if (job.name === "flaky" && job.attemptsMade === 0) throw new Error("fails once");
  await job.updateProgress(50);
  return job.data.number * 2;
}

const worker = new Worker("numbers", run, { ...options, concurrency: 3 });
const all = [worker, events, flows, queue];
for (const one of all) {
  one.on("error", (error) => {
    console.error(error);
    process.exit(1);
  });
}

const jobs = await queue.addBulk([
  { name: "plain", data: { number: 1 } },
  { name: "delayed", data: { number: 2 }, opts: { delay: 200 } },
  { name: "prioritized", data: { number: 3 }, opts: { priority: 5 } },
  { name: "flaky", data: { number: 4 }, opts: { attempts: 2, backoff: { type: "fixed", delay: 50 } } },
]);
const failing = await queue.add("failing", {});
const children = [5, 10].map((number) => ({ name: "child", queueName: "numbers", data: { number } }));
const parent = await flows.add({ name: "sum", queueName: "numbers", children });

const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
const flow = await parent.job.waitUntilFinished(events);
const failure = await failing.waitUntilFinished(events).catch((error) => error.message);
console.log(JSON.stringify({ results, flow, failure, ...(await queue.getJobCounts("completed", "failed")) }));
await worker.close();
await queue.obliterate();
for (const one of all) await one.close();
