// Ben uploads photos over a connection that fails in every way. Each must be stored exactly once.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { flow, given, inspect, signIn, until } from './flow.mjs';

const { origin } = given;
const JULY_2019 = 1562241600;
const md5 = (data) => createHash('md5').update(data).digest('hex');
const photo = (name, content) => ({ name, mimeType: 'image/jpeg', buffer: Buffer.from(content) });
let page;

function onDisk(name, size) {
  const path = join(process.env.WORK, 'camera', name);
  mkdirSync(join(process.env.WORK, 'camera'), { recursive: true });
  writeFileSync(path, randomBytes(size));
  utimesSync(path, JULY_2019, JULY_2019);
  return path;
}

async function openFolder(name) {
  await page.goto(`${origin}/drive?b=home&p=ben/${name}/`);
  await page.locator('.entry, .empty').first().waitFor();
}

async function choose(files) {
  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), page.getByRole('button', { name: 'Upload files' }).click()]);
  await chooser.setFiles(files);
}

async function finished(text) {
  await page.locator('#toasts').getByText(text).waitFor({ timeout: 180000 });
  await page.evaluate(() => document.getElementById('toasts').replaceChildren());
}

// Every write to a folder, according to the log.
function writes(folder) {
  const log = execFileSync(process.env.STEAD_BIN, ['log', '--from', '1', '--json', '--data', given.data], { maxBuffer: 1 << 28 });
  const keys = String(log).trim().split('\n').map((line) => JSON.parse(line)).filter(({ kind }) => kind === 'object.put').map(({ body }) => body.key);
  return keys.filter((key) => key.startsWith(`ben/${folder}/`)).map((key) => basename(key)).sort();
}

const list = async (folder) => (await (await page.request.get(`${origin}/api/v1/objects/home?limit=1000&prefix=ben/${folder}/`)).json()).items;

async function outageAndReload() {
  // The sizes cover every padding of MD5.
  const paths = Array.from({ length: 1000 }, (_, number) => onDisk(`IMG_${number}.jpg`, 2000 + number));
  let [puts, downloads] = [0, 0];
  page.on('request', (request) => {
    puts += Number(request.method() === 'PUT');
    downloads += Number(request.method() === 'GET' && request.url().includes('objects/home/'));
  });
  await openFolder('Camera');
  // The node stores these photos, but its responses are lost.
  const wire = await page.context().newCDPSession(page);
  wire.on('Fetch.requestPaused', ({ requestId }) => wire.send('Fetch.failRequest', { requestId, errorReason: 'ConnectionReset' }));
  await wire.send('Fetch.enable', { patterns: [{ urlPattern: '*/objects/home/*IMG_?0.jpg', requestStage: 'Response' }] });
  await choose(paths);
  await until(() => puts > 200, 'the first photos', 120000);
  await page.context().setOffline(true);
  await page.getByText('Waiting for the connection').waitFor();
  await page.waitForTimeout(30000);
  await page.context().setOffline(false);
  await until(() => puts > 500, 'photos after the outage', 120000);
  await Promise.all([page.waitForEvent('dialog'), page.reload()]);
  await page.getByText(/An upload stopped after \d+ of 1,000 files/).waitFor();
  await inspect(page, 'upload-interrupted');
  await choose(paths);
  await finished(/files were already there/);
  assert.deepEqual(writes('Camera'), paths.map((path) => basename(path)).sort());
  for (const { key, etag, metadata } of await list('Camera')) {
    assert.deepEqual([etag, Number(metadata.mtime)], [md5(readFileSync(join(process.env.WORK, 'camera', basename(key)))), JULY_2019]);
  }
  assert.ok(puts < 1030 && downloads === 0, `${puts} uploads and ${downloads} downloads`);
}

async function largeFile() {
  const [path, parts] = [onDisk('film.mov', 33 << 20), []];
  await openFolder('Films');
  let isBlocked = true;
  await page.route(/uploads\/[^/]+\/\d+/, (route) => {
    const number = Number(new URL(route.request().url()).pathname.split('/').pop());
    if (isBlocked && number > 3) return route.abort();
    parts.push(number);
    return route.continue();
  });
  await choose([path]);
  await page.waitForResponse(/objects\/home\?prefix=ben%2FFilms%2Ffilm.mov/);
  await inspect(page, 'upload-running');
  await page.reload();
  isBlocked = false;
  await choose([path]);
  await finished('1 file uploaded');
  assert.deepEqual(parts.sort(), [1, 2, 3, 4, 5]);
  const stored = await page.request.get(`${origin}/api/v1/objects/home/ben/Films/film.mov`);
  assert.deepEqual([md5(await stored.body()), Number((await list('Films'))[0].metadata.mtime)], [md5(readFileSync(path)), JULY_2019]);
  await choose([path]);
  await finished('1 file was already there');
}

async function clashes() {
  const contents = async () => Promise.all((await list('Clash')).map(async ({ key }) =>
    `${basename(key)}=${await (await page.request.get(`${origin}/api/v1/objects/home/${encodeURIComponent(key)}`)).text()}`));
  await openFolder('Clash');
  const three = ['one', 'two', 'six'].map((content) => photo('a.jpg', content));
  await choose(three);
  await page.getByRole('button', { name: 'Keep both' }).waitFor();
  await inspect(page, 'upload-clash');
  await page.getByRole('button', { name: 'Keep both' }).click();
  await finished('3 files uploaded');
  await choose(three);
  await finished('3 files were already there');
  await choose([photo('a.jpg', 'new'), photo('a.jpg', 'end')]);
  await page.getByRole('button', { name: 'Replace' }).click();
  await finished('2 files uploaded');
  // Another user takes the name while the file is on its way.
  await page.route(/b\.jpg$/, async (route) => {
    await route.fetch({ postData: 'his' });
    await route.continue();
  }, { times: 1 });
  await choose([photo('b.jpg', 'her')]);
  await finished('1 file got a number');
  assert.deepEqual(await contents(), ['a (2).jpg=two', 'a (3).jpg=six', 'a (4).jpg=end', 'a.jpg=new', 'b (2).jpg=her', 'b.jpg=his']);
}

async function endedSession() {
  await openFolder('Later');
  await page.context().clearCookies();
  await choose([photo('late.jpg', 'late')]);
  await page.getByText('Your session has ended').waitFor();
  await signIn(await page.context().newPage(), origin, 'ben', given.password);
  await finished('1 file uploaded');
  assert.deepEqual(writes('Later'), ['late.jpg']);
}

await flow('uploader', async (open) => {
  page = await open(origin);
  await signIn(page, origin, 'ben', given.password);
  for (const step of [outageAndReload, largeFile, clashes, endedSession]) await step();
});
