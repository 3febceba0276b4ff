// BullMQ on Node.js. It deletes completed jobs. protocol.py describes the commands.
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const PACE_MS = 20;
const BULK_SIZE = 1000;
const url = new URL(process.argv[2]);
const connection = { host: url.hostname, port: Number(url.port), maxRetriesPerRequest: null };
const values = [];
const starts = [];
let cpuAtFirstRun;

const now = () => Number(process.hrtime.bigint()) / 1e9;
const reply = (value) => console.log(JSON.stringify(value));

function cpuSince(start) {
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1e6;
}

async function enqueue({ name, jobs, task, delay, padding, concurrency }) {
  const queue = new Queue("bench", { connection });
  const opts = { removeOnComplete: true, ...(task === "fail" && { attempts: 2 }), ...(delay && { delay: delay * 1000 }) };
  const extra = padding ? { padding: "x".repeat(padding) } : {};
  let next = 0;

  async function call() {
    while (next < jobs) {
      if (name === "in_bulk") {
        const length = Math.min(BULK_SIZE, jobs - next);
        await queue.addBulk(Array.from({ length }, () => ({ name: task, data: { value: next++, ...extra }, opts })));
      } else if (name === "paced") {
        next++;
        await sleep(PACE_MS);
        await queue.add(task, { value: now(), ...extra }, opts);
      } else {
        await queue.add(task, { value: next++, ...extra }, opts);
      }
    }
  }

  await Promise.all(Array.from({ length: concurrency }, call));
  await queue.close();
}

async function run(job) {
  cpuAtFirstRun ??= process.cpuUsage();
  starts.push(now());
  values.push(job.data.value);
  if (job.name === "fail") throw new Error("this task always fails");
}

async function serve() {
  reply("ready");
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line);
    if (command.name === "count") {
      reply(values.length);
    } else if (command.name === "report") {
      reply({ values, starts, cpu: cpuAtFirstRun ? cpuSince(cpuAtFirstRun) : 0 });
    } else if (command.name === "work") {
      reply("working");
      new Worker("bench", run, { connection, concurrency: command.concurrency });
    } else {
      const started = now();
      const cpu = process.cpuUsage();
      await enqueue(command);
      reply({ seconds: now() - started, cpu: cpuSince(cpu) });
    }
  }
  process.exit();
}

serve();
