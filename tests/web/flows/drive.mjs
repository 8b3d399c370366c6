// A member uses My files. Ben has shared Recipes with ana for reading, and Trip for editing.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { drawPhoto, withExif } from '../jpeg.mjs';
import { flow, given, inspect, navigate, signIn, until } from './flow.mjs';

const { origin } = given;
const SCRIPT = '<script>alert(document.domain)</script>';
const PDF = '%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n'
  + '3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 200 200]>>endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n';
let page;

const button = (name, within = page) => within.getByRole('button', { name, exact: true });
const dialog = () => page.getByRole('dialog').last();
const entry = (name) => page.locator('.entry .open').filter({ has: page.getByText(name, { exact: true }) });
const heading = (name) => page.getByRole('heading', { level: 1, name, exact: true }).waitFor();
const file = (name, content, mimeType = 'text/plain') => ({ name, mimeType, buffer: Buffer.from(content) });
const objectUrl = (key) => `${origin}/api/v1/objects/home/${encodeURIComponent(key)}`;
const content = async (key) => (await page.request.get(objectUrl(key))).text();
const dismiss = () => page.evaluate(() => document.getElementById('toasts').replaceChildren());

async function openFolder(prefix) {
  await page.goto(`${origin}/drive?${new URLSearchParams({ b: 'home', p: prefix })}`);
  await page.locator('.entry, .empty').first().waitFor();
}

async function upload(files, label = 'Upload files') {
  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), button(label).click()]);
  await chooser.setFiles(files);
}

async function act(name, action) {
  await button(`Actions for ${name}`).click();
  await button(action, dialog()).click();
}

async function downloaded(start, name) {
  const [download] = await Promise.all([page.waitForEvent('download'), start()]);
  if (name) assert.equal(download.suggestedFilename(), name);
  return readFileSync(await download.path(), 'latin1');
}

async function uploads() {
  await button('New folder').click();
  await page.getByLabel('Folder name').fill('Documents');
  await button('Create folder').click();
  await entry('Documents').waitFor();
  await upload([file('notes.txt', 'first'), file('list.txt', 'milk')]);
  await entry('notes.txt').waitFor();
  for (const [choice, text, key] of [['Replace', 'second', 'notes.txt'], ['Keep both', 'third', 'notes (2).txt']]) {
    await upload([file('notes.txt', text)]);
    await button(choice).click();
    await until(async () => await content(`ana/${key}`) === text, choice);
  }
  await upload([file('notes.txt', 'fourth'), file('new.txt', 'new')]);
  await button('Skip').click();
  await entry('new.txt').waitFor();
  assert.equal(await content('ana/notes.txt'), 'second');

  for (const name of ['Taxes/summary.txt', 'Taxes/2025/receipt.txt']) {
    mkdirSync(dirname(join(process.env.WORK, name)), { recursive: true });
    writeFileSync(join(process.env.WORK, name), `content of ${name}`);
  }
  await upload(join(process.env.WORK, 'Taxes'), 'Upload folder');
  await entry('Taxes').waitFor();
  const archive = await downloaded(() => act('Taxes', 'Download'), 'Taxes.zip');
  assert.match(archive, /^PK.*content of Taxes\/2025\/receipt/s);
  assert.ok(!archive.includes('ana/'));
  assert.equal(await downloaded(() => act('list.txt', 'Download')), 'milk');

  // A drop from the browser's input layer has directory entries, unlike a scripted event.
  await openFolder('ana/Documents/');
  const input = await page.context().newCDPSession(page);
  const drag = { x: 600, y: 300, data: { items: [], files: [join(process.env.WORK, 'Taxes/2025')], dragOperationsMask: 1 } };
  for (const type of ['dragEnter', 'dragOver', 'drop']) await input.send('Input.dispatchDragEvent', { type, ...drag });
  await entry('2025').waitFor();
  await page.getByRole('navigation', { name: 'Breadcrumb' }).getByRole('link', { name: 'My files' }).click();
  await entry('Taxes').waitFor();
  await dismiss();
  await inspect(page, 'drive');
}

async function renameMoveAndVersions() {
  await act('notes.txt', 'Rename');
  await page.getByLabel('New name').fill('list.txt');
  await button('Rename').click();
  await dialog().getByText('already exists').waitFor();
  await page.getByLabel('New name').fill('diary.txt');
  await button('Rename').click();
  await page.getByLabel('Select diary.txt').check();
  await page.getByLabel('Select new.txt').check();
  await dismiss();
  await inspect(page, 'drive-selection');
  await button('Move').click();
  await button('Documents', dialog()).click();
  await inspect(page, 'drive-move');
  await button('Move here').click();
  await entry('diary.txt').waitFor({ state: 'detached' });
  await entry('Documents').click();
  await act('diary.txt', 'Versions');
  await dialog().getByText('named notes.txt').waitFor();
  await dismiss();
  await inspect(page, 'drive-versions');
  assert.equal(await downloaded(() => dialog().getByRole('link', { name: /^Download/ }).last().click()), 'first');
  await dialog().getByRole('button', { name: /^View/ }).last().click();
  await dialog().getByText('first').waitFor();
  await page.keyboard.press('Escape');
  await dialog().getByRole('button', { name: /^Restore the version/ }).click();
  await button('Restore').click();
  await until(async () => await content('ana/Documents/diary.txt') === 'first', 'the restored version');
}

async function restoreToTime() {
  await openFolder('ana/Documents/');
  // The field has whole seconds, so the upload must wait for the next one.
  const time = Math.ceil(Date.now() / 1000) * 1000;
  await until(() => Date.now() > time, 'the chosen time');
  await upload([file('ransom.txt', 'pay us')]);
  await entry('ransom.txt').waitFor();
  await dismiss();

  await button('Restore to a time').click();
  const value = await page.evaluate((ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19), time);
  await dialog().getByLabel('Time', { exact: true }).fill(value.replace(/:00$/, ''));
  await button('Preview').click();
  await dialog().getByRole('row', { name: 'ransom.txt Goes to the trash' }).waitFor();
  await inspect(page, 'drive-restore');

  await button('Restore').click();
  await entry('ransom.txt').waitFor({ state: 'detached' });
  await button('Undo').click();
  await entry('ransom.txt').waitFor();
}

async function trash() {
  await openFolder('ana/');
  await act('list.txt', 'Delete');
  await entry('list.txt').waitFor({ state: 'detached' });
  await button('Undo').click();
  await entry('list.txt').waitFor();
  for (const name of ['list.txt', 'Taxes']) {
    await act(name, 'Delete');
    await entry(name).waitFor({ state: 'detached' });
  }
  await dismiss();
  await page.getByRole('link', { name: 'Trash' }).click();
  await button('Restore Taxes').waitFor();
  assert.deepEqual(await page.locator('.caption > span').allTextContents(), ['Taxes', 'list.txt']);
  await inspect(page, 'drive-trash');
  await button('Restore Taxes').click();
  await entry('Taxes').waitFor({ state: 'detached' });
  await button('Restore list.txt').click();
  await page.getByText('The trash is empty').waitFor();
  assert.equal(await content('ana/Taxes/2025/receipt.txt'), 'content of Taxes/2025/receipt.txt');
}

async function pagingAndSearch() {
  await openFolder('ana/Many/');
  assert.equal(await entry('149.txt').count(), 0);
  await entry('119.txt').scrollIntoViewIfNeeded();
  await entry('149.txt').waitFor();
  await openFolder('ana/');
  await page.getByRole('searchbox').fill('RECEIPT');
  await page.keyboard.press('Enter');
  await page.getByText('in Taxes/2025').waitFor();
  assert.equal(await page.locator('.entry').count(), 2);
}

async function photos() {
  await openFolder('ana/Photos/');
  const files = [file('broken.jpg', SCRIPT, 'image/jpeg')];
  for (let seed = 1; seed <= 7; seed += 1) {
    files.push(file(`IMG_${seed}.jpg`, withExif(await drawPhoto(page, { width: 800, height: 600, seed }), seed === 1 ? 6 : 1), 'image/jpeg'));
  }
  await upload(files);
  await until(async () => await page.locator('.grid img[data-kind=decoded]').count() === 7, 'sharp thumbnails', 60000);
  await entry('broken.jpg').locator('img[data-kind=unsupported]').waitFor();
  const corner = await entry('IMG_1.jpg').locator('img').evaluate((image) => {
    const canvas = new OffscreenCanvas(image.naturalWidth, image.naturalHeight).getContext('2d');
    canvas.drawImage(image, 0, 0);
    return Math.max(...canvas.getImageData(image.naturalWidth - 5, 5, 1, 1).data.slice(0, 3));
  });
  assert.ok(corner < 30, 'the photo is turned clockwise');
  await dismiss();
  await inspect(page, 'drive-photos');
  await entry('IMG_1.jpg').click();
  await button('Next').click();
  await until(() => dialog().getByAltText('IMG_2.jpg').evaluate((image) => image.naturalWidth === 800), 'the next photo');
  await inspect(page, 'drive-viewer');
  await page.keyboard.press('Escape');
  await button('List view').click();
  assert.equal(await page.locator('.entries.grid').count(), 0);
}

// Ten minutes of silence, which is more than a browser loads ahead.
function wave() {
  const data = Buffer.alloc(44 + 600 * 16000, 128);
  data.write('RIFF....WAVEfmt \x10\0\0\0\x01\0\x01\0\x80\x3e\0\0\x80\x3e\0\0\x01\0\x08\0data', 'latin1');
  data.writeUInt32LE(data.length - 8, 4);
  data.writeUInt32LE(data.length - 44, 40);
  return data;
}

// Runs in the page.
async function recordVideo() {
  const canvas = document.createElement('canvas').getContext('2d');
  const [recorder, parts] = [new MediaRecorder(canvas.canvas.captureStream(), { mimeType: 'video/webm' }), []];
  recorder.addEventListener('dataavailable', ({ data }) => parts.push(data));
  recorder.start(100);
  for (let frame = 0; new Blob(parts).size < 2000; frame += 1) {
    canvas.fillStyle = `hsl(${frame * 20} 50% 50%)`;
    canvas.fillRect(frame % 200, 0, 300, 150);
    await new Promise((resolve) => { setTimeout(resolve, 40); });
  }
  await new Promise((resolve) => { recorder.addEventListener('stop', resolve); recorder.stop(); });
  return [...new Uint8Array(await new Blob(parts).arrayBuffer())];
}

async function openPdf(name) {
  await entry(name).click();
  const [tab] = await Promise.all([page.context().waitForEvent('page'), page.getByRole('link', { name: 'Open PDF' }).click()]);
  await tab.waitForURL(/view=pdf/);
  assert.equal(await tab.evaluate(() => document.contentType), 'application/pdf');
  assert.equal(await tab.locator('script').count(), 0);
  return tab;
}

async function media() {
  await openFolder('ana/Media/');
  await upload([file('song.wav', wave(), 'audio/wav'), file('clip.webm', await page.evaluate(recordVideo), 'video/webm'), file('letter.pdf', PDF, 'application/pdf')]);
  await entry('song.wav').click();
  await until(() => page.locator('audio').evaluate((audio) => audio.duration === 600), 'the duration');
  await page.locator('audio').evaluate((audio) => { audio.currentTime = 550; });
  await until(() => page.locator('audio').evaluate((audio) => !audio.seeking && audio.currentTime === 550 && audio.readyState > 1), 'seeking');
  await page.keyboard.press('Escape');
  await entry('clip.webm').click();
  await until(() => page.locator('video').evaluate((video) => video.videoWidth === 300), 'the video');
  await page.keyboard.press('Escape');
  const tab = await openPdf('letter.pdf');
  const viewer = await until(() => tab.frames().find((frame) => frame.url().startsWith('chrome-extension:')), 'the PDF viewer', 60000);
  await viewer.locator('#pagelength', { hasText: '1' }).waitFor({ timeout: 60000 });
  await tab.close();
}

async function encodings() {
  await openFolder('ana/Texts/');
  const files = Object.entries({ utf16le: '\ufeffGrüße', utf8: '\ufeffGrüße', latin1: 'Grüße' })
    .map(([encoding, text]) => file(`${encoding}.txt`, Buffer.from(text, encoding)));
  await upload(files);
  for (const { name } of files) {
    await entry(name).click();
    await dialog().getByText('Grüße', { exact: true }).waitFor();
    await page.keyboard.press('Escape');
  }
}

// The flow fails if any of these scripts runs, because it would open an alert.
async function activeContent() {
  await openFolder('ana/Active/');
  const svg = `<svg xmlns="http://www.w3.org/2000/svg">${SCRIPT}</svg>`;
  const cases = [
    [file('page.html', SCRIPT, 'text/html'), SCRIPT],
    [file('drawing.svg', svg, 'image/svg+xml'), SCRIPT],
    [file('html.png', SCRIPT, 'text/html'), 'Cannot display'],
    [file('svg.png', svg, 'image/png'), 'Cannot display'],
    [file('two-types.gif', SCRIPT, 'image/gif;a=b, text/html'), 'Cannot display'],
    [file('html.mp4', SCRIPT, 'video/mp4'), 'cannot play'],
    [file('html.pdf', SCRIPT, 'text/html'), 'Open PDF'],
  ];
  await upload(cases.map(([one]) => one));
  for (const [{ name }, shown] of cases) {
    await entry(name).click();
    await dialog().getByText(shown).waitFor();
    await page.keyboard.press('Escape');
    assert.ok((await downloaded(() => page.evaluate((url) => { location.href = url; }, objectUrl(`ana/Active/${name}`)))).includes(SCRIPT));
  }
  await (await openPdf('html.pdf')).close();
  const thumbnail = await page.request.get(`${origin}/api/v1/thumbnails/home/ana/Active/drawing.svg`);
  assert.deepEqual([thumbnail.headers()['content-type'], thumbnail.headers()['cache-control']], ['image/jpeg', 'private, no-cache']);
}

async function sharedFolders() {
  await page.goto(`${origin}/drive`);
  await button('Actions for Documents').click();
  await inspect(page, 'drive-actions');
  await button('Share', dialog()).click();
  await button('Create link', page.getByRole('dialog', { name: /Share.*Documents/ })).click();
  await page.locator('#link').waitFor();
  await page.keyboard.press('Escape');
  await entry('Documents').getByText('Shared').waitFor();
  const offered = async (name) => {
    await button(`Actions for ${name}`).click();
    const labels = await page.locator('.sheet button').allTextContents();
    await page.keyboard.press('Escape');
    return labels;
  };
  await page.getByRole('link', { name: 'Recipes from ben' }).click();
  assert.deepEqual(await offered('soup.txt'), ['Download', 'Copy']);
  assert.equal(await page.locator('main').getByText(/Upload|New folder|Trash/).count(), 0);
  await inspect(page, 'drive-read-only');
  await page.goBack();
  await page.getByRole('link', { name: 'Trip from ben' }).click();
  assert.deepEqual(await offered('plan.txt'), ['Download', 'Rename', 'Move', 'Copy', 'Versions', 'Restore to a time', 'Reopen', 'Delete']);
  await act('plan.txt', 'Delete');
  await page.getByText('This folder is empty').waitFor();
  await page.getByRole('link', { name: 'Trash' }).click();
  await button('Restore plan.txt').click();
  await page.getByText('The trash is empty').waitFor();
  await page.goto(`${origin}/drive?b=home&p=ben/`);
  await page.getByText('This folder is not available').waitFor();
}

async function copyAndMove() {
  await openFolder('ana/Album/');
  await upload([file('a.txt', 'a')]);
  await act('a.txt', 'Copy');
  await button('Copy here').click();
  await entry('a (2).txt').waitFor();
  await openFolder('ana/');
  const toFamily = async (verb) => {
    await act('Album', verb);
    await button('All folders').click();
    await dialog().getByRole('button', { name: /^family/ }).click();
    await button(`${verb} here`).click();
  };
  await toFamily('Copy');
  await page.locator('#toasts').getByText('Copied Album').waitFor();
  await toFamily('Move');
  await dialog().getByText('already exists').waitFor();
  await page.getByLabel('Merge with').check();
  await dismiss();
  await inspect(page, 'drive-merge');
  await button('Move here').click();
  await entry('Album').waitFor({ state: 'detached' });
  assert.equal(await (await page.request.get(`${origin}/api/v1/objects/family/Album/a.txt`)).text(), 'a');
}

async function erase() {
  for (const name of ['Texts', 'Active']) {
    await act(name, 'Delete');
    await entry(name).waitFor({ state: 'detached' });
  }
  await dismiss();
  await page.getByRole('link', { name: 'Trash' }).click();
  await button('Erase Texts').click();
  await dialog().getByText('This erases 3 files').waitFor();
  await inspect(page, 'drive-erase');
  await button('Erase', dialog()).click();
  await entry('Texts').waitFor({ state: 'detached' });
  await button('Empty trash').click();
  await button('Erase', dialog()).click();
  await page.getByText('The trash is empty').waitFor();
}

// The name notes.txt still holds the first versions of diary.txt.
async function eraseReusedName() {
  await openFolder('ana/');
  await upload([file('notes.txt', 'unrelated')]);
  await act('notes.txt', 'Delete');
  await entry('notes.txt').waitFor({ state: 'detached' });
  await dismiss();
  await page.getByRole('link', { name: 'Trash' }).click();
  await button('Erase notes.txt').click();
  await dialog().getByText('This erases 1 file').waitFor();
  await button('Erase', dialog()).click();
  await page.getByText('The trash is empty').waitFor();
}

async function undoAfterAFailure() {
  await page.goto(`${origin}/bucket?b=family&p=Album/`);
  await page.getByLabel('Select a (2).txt').check();
  await page.getByLabel('Select a.txt').check();
  await button('Delete').click();
  await button('Delete', dialog()).click();
  await page.route('**/undelete', (route) => route.fulfill({ status: 410, json: { detail: 'discarded' } }), { times: 1 });
  await button('Undo').click();
  await page.locator('#toasts').getByText('Cannot restore a').waitFor();
  const { items } = await (await page.request.get(`${origin}/api/v1/objects/family?prefix=Album/a`)).json();
  assert.equal(items.length, 1);
}

async function homeQuota() {
  await navigate(page, 'Network shares');
  await button('Limit each home').click();
  await page.getByLabel('Size limit in GiB').fill('2');
  await dialog().locator('[type=submit]').click();
  await button('Edit quota of home/ana/').waitFor();
  await dismiss();
  await inspect(page, 'drive-quotas');
}

async function objectPage() {
  const failures = [];
  page.on('response', (response) => response.ok() || failures.push(response.url()));
  for (const [key, text, editable] of [['ana/Documents/diary.txt', 'first', 1], ['ben/Recipes/soup.txt', 'leeks', 0]]) {
    await page.goto(`${origin}/object?${new URLSearchParams({ b: 'home', k: key })}`, { waitUntil: 'networkidle' });
    await page.locator('.preview').getByText(text).waitFor();
    assert.equal(await button('Rename').count(), editable);
  }
  assert.deepEqual(failures, []);
}

async function unfinishedUpload() {
  await page.evaluate(async () => {
    const { path, post } = await import(new URL('api.js', document.querySelector('script[type=module][src]').src));
    await post(path('uploads'), { bucket: 'home', key: 'ana/Documents/film.mkv' });
  });
  await openFolder('ana/');
  await button('Unfinished uploads').click();
  await button('Abort Documents/film.mkv').click();
  await button('Unfinished uploads').waitFor({ state: 'detached' });
  await button('Close', dialog()).click();
}

async function failedUpload() {
  execFileSync(process.env.STEAD_BIN, ['quota', 'set', 'home', '--size', '1KiB', '--data', given.data]);
  await page.clock.install();
  await openFolder('ana/');
  await upload([file('big.txt', 'x')]);
  const failure = page.getByText('big.txt: the storage quota would be exceeded');
  await failure.waitFor();
  await page.clock.fastForward('05:00');
  assert.ok(await failure.isVisible());
  await inspect(page, 'drive-failed-upload');
}

async function administrator() {
  await page.goto(given.admin);
  await page.locator('#nav a').first().waitFor();
  await page.goto(`${origin}/bucket?b=home&p=ana/`);
  await page.getByLabel('Select list.txt').check();
  await button('Move').click();
  await button('Taxes', dialog()).click();
  await button('Move here').click();
  await page.getByRole('link', { name: 'list.txt', exact: true }).waitFor({ state: 'detached' });
  await page.goto(`${origin}/object?b=home&k=ana/Taxes/list.txt`);
  await button('Rename').click();
  await page.getByLabel('New name').fill('shopping.txt');
  await button('Rename', dialog()).click();
  await heading('shopping.txt');
  await page.locator('.preview').getByText('milk').waitFor();
}

await flow('drive', async (newWindow) => {
  page = await newWindow(origin);
  await signIn(page, origin, 'ana', given.password);
  await page.locator('#nav').getByRole('link', { name: 'My files' }).click();
  await heading('My files');
  for (const step of [uploads, renameMoveAndVersions, trash, pagingAndSearch, photos, media, encodings, activeContent, sharedFolders, copyAndMove, erase, eraseReusedName, objectPage, restoreToTime]) await step();
  const member = page;
  page = await newWindow(origin);
  await administrator();
  await undoAfterAFailure();
  await homeQuota();
  page = member;
  await openFolder('ana/');
  await page.getByText(/of 2\S* GiB used/).waitFor();
  await unfinishedUpload();
  await failedUpload();
});
