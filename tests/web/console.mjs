// The console in a real Chromium, beside other clients of the same node.
//
// Given by `cargo xtask test`: STEAD_BIN, STEAD_DATA, STEAD_ENDPOINT, AWS_*, WORK; SHOTS is where pictures go.

import { createReadStream, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createHash } from 'node:crypto';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { join } from 'node:path';
import { launch, navigate, open, until } from './browser.mjs';
import { aws, equal, finish, holds, link, stead, steadJson, step } from './harness.mjs';
import { everyPage, look } from './pages.mjs';
import { bucketTools } from './buckets.mjs';
import { databases } from './databases.mjs';
import { trash } from './trash.mjs';
import { keySignIn } from './signin.mjs';
import { hostile } from './hostile.mjs';
import { mirrors } from './mirrors.mjs';
import { listening, plug, power } from './power.mjs';

const { WORK, SHOTS, STEAD_ENDPOINT } = process.env;
const first = link();
const origin = new URL(first).origin;
const browser = await launch();
const { context, page, wrong } = await open(browser, origin);

const sha256 = async (file) => {
  const hash = createHash('sha256');
  for await (const piece of createReadStream(file)) hash.update(piece);
  return hash.digest('hex');
};
const file = (name, content) => {
  const at = join(WORK, name);
  writeFileSync(at, content);
  return at;
};
const go = async (path, heading) => {
  await page.goto(origin + path);
  await page.getByRole('heading', { level: 1, name: heading, exact: true }).waitFor();
};
const row = (name) => page.locator('tbody tr', { has: page.getByRole('link', { name, exact: true }) });

await step('a link signs in once, and its secret leaves the address bar', async () => {
  await page.goto(first);
  await page.waitForURL(`${origin}/`);
  await page.getByText('Signed in as').first().waitFor();
  const second = await open(browser, origin);
  await second.page.goto(first);
  await second.page.getByText('Sign-in failed', { exact: false }).waitFor();
  holds(!second.page.url().includes('#'), second.page.url());
  holds(second.wrong.every((text) => /403/.test(text)), second.wrong.join('\n'));
  await second.context.close();
});

await step('an empty node teaches, and a bucket is made', async () => {
  await navigate(page, 'Buckets');
  await page.getByText('No buckets yet').waitFor();
  holds((await page.locator('pre').first().textContent()).includes(STEAD_ENDPOINT), 'the example names the endpoint');
  await page.getByRole('button', { name: 'New bucket' }).click();
  await page.getByLabel('Name').fill('photos');
  await page.getByRole('button', { name: 'Create bucket' }).click();
  await page.getByRole('heading', { level: 1, name: 'photos' }).waitFor();
  await page.getByText('This bucket is empty').waitFor();
});

await step('what another program stores is there at once, without a reload', async () => {
  aws('s3', 'cp', '--no-progress', file('plan.txt', 'first draft\n'), 's3://photos/plan.txt');
  await row('plan.txt').waitFor({ timeout: 5000 });
  await page.goto(`${origin}/log`);
  await page.locator('.feed li').first().waitFor();
  aws('s3', 'cp', '--no-progress', file('live.txt', 'seen live\n'), 's3://photos/live.txt');
  await page.locator('.feed').getByRole('link', { name: 'photos/live.txt' }).waitFor({ timeout: 5000 });
});

await step('files are uploaded: small ones in one piece, large ones in parts', async () => {
  await go('/bucket?b=photos', 'photos');
  const big = file('big.bin', Buffer.alloc((20 << 20) + 7, 'stead'));
  const picture = readFileSync(new URL('./picture.png', import.meta.url));
  await page.locator('input[type=file]').setInputFiles([big, file('cat.png', picture)]);
  await row('big.bin').waitFor({ timeout: 60000 });
  await row('cat.png').waitFor();
  aws('s3', 'cp', '--no-progress', 's3://photos/big.bin', join(WORK, 'big.back'));
  equal(await sha256(join(WORK, 'big.back')), await sha256(big), 'content of big.bin');
  const { events } = steadJson('history', 'photos/big.bin');
  holds(JSON.stringify(events ?? steadJson('history', 'photos/big.bin')).includes('"web"'), 'the log says that it came through the console');
});

await step('files are uploaded by dropping them', async () => {
  const transfer = await page.evaluateHandle(() => {
    const data = new DataTransfer();
    data.items.add(new File(['dropped'], 'dropped.txt', { type: 'text/plain' }));
    return data;
  });
  await page.dispatchEvent('main', 'dragover', { dataTransfer: transfer });
  await page.dispatchEvent('main', 'drop', { dataTransfer: transfer });
  await row('dropped.txt').waitFor();
  equal(stead('cat', 'photos/dropped.txt'), 'dropped', 'content');
});

await step('pictures and text are shown', async () => {
  await go('/object?b=photos&k=cat.png', 'cat.png');
  await until(() => page.locator('.preview img').evaluate((image) => image.naturalWidth > 0).catch(() => false), 'the picture');
  await go('/object?b=photos&k=plan.txt', 'plan.txt');
  await page.locator('.preview pre').getByText('first draft').waitFor();
});

await step('an older state is restored, and the history says how it got here', async () => {
  aws('s3', 'cp', '--no-progress', file('plan.txt', 'second draft\n'), 's3://photos/plan.txt');
  await go('/object?b=photos&k=plan.txt', 'plan.txt');
  await page.locator('.preview pre').getByText('second draft').waitFor();
  await page.getByRole('button', { name: /^Restore the version from/ }).first().click();
  await page.locator('.preview pre').getByText('first draft').waitFor();
  equal(stead('cat', 'photos/plan.txt'), 'first draft\n', 'content after the restore');
  const story = page.locator('section', { has: page.getByRole('heading', { name: 'History' }) });
  await until(async () => (await story.locator('li').count()) === 3, 'three events');
  await story.getByRole('button', { name: /^#\d+: view/ }).first().click();
  await page.getByText('Hash chain verified').waitFor();
  await page.keyboard.press('Escape');
});

await step('a CID is copied, and names the same bytes', async () => {
  await page.locator('#copy-cid').click();
  const cid = await until(() => page.evaluate(() => navigator.clipboard.readText()), 'the clipboard');
  equal(cid, steadJson('why', 'photos/plan.txt').object.cid, 'CID');
});

await step('a presigned link works without a key', async () => {
  await page.getByRole('button', { name: 'Presigned URL' }).click();
  await page.getByRole('button', { name: 'Create link' }).click();
  const url = await page.locator('#link').textContent();
  const answer = await fetch(url);
  equal(answer.status, 200, 'status');
  equal(await answer.text(), 'first draft\n', 'content');
  await page.keyboard.press('Escape');
});

await step('a bucket is made public to IPFS, and the CID is fetched there', async () => {
  const gateway = steadJson('status').endpoints.ipfs;
  const cid = steadJson('why', 'photos/plan.txt').object.cid;
  equal((await fetch(`${gateway}/ipfs/${cid}`)).status, 404, 'before');
  await go('/bucket?b=photos', 'photos');
  await page.getByRole('button', { name: 'Publish …' }).click();
  await page.getByRole('button', { name: 'Make public' }).click();
  await page.getByText('public over IPFS', { exact: true }).waitFor();
  const answer = await until(async () => {
    const tried = await fetch(`${gateway}/ipfs/${cid}`);
    return tried.status === 200 && tried;
  }, 'the gateway has it');
  equal(await answer.text(), 'first draft\n', 'content by its CID');
  await page.getByRole('button', { name: 'Unpublish' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Unpublish' }).click();
  await page.getByText('not public over IPFS').waitFor();
  await until(async () => (await fetch(`${gateway}/ipfs/${cid}`)).status === 404, 'it is withdrawn');
});

await step('public buckets and published prefixes are marked', async () => {
  aws('s3api', 'create-bucket', '--bucket', 'website', '--acl', 'public-read');
  stead('ipfs', 'publish', 'website/docs');
  await go('/buckets', 'Buckets');
  await page.getByRole('row').filter({ hasText: 'website' }).getByText('public over S3').waitFor();
  equal(await page.getByText('public over S3').count(), 1, 'public buckets');
  await go('/bucket?b=website', 'website');
  await page.getByText('partly public over IPFS').waitFor();
  await go('/bucket?b=website&p=docs/', 'docs');
  await page.getByText('public over IPFS', { exact: true }).waitFor();
  aws('s3api', 'put-public-access-block', '--bucket', 'website', '--public-access-block-configuration', 'IgnorePublicAcls=true');
  await go('/bucket?b=website&p=docs/', 'docs');
  await page.getByText('IPFS suspended by Block Public Access').waitFor();
  equal(await page.getByText('public over S3').count(), 0, 'badges of a blocked bucket');
  await go('/buckets', 'Buckets');
  stead('bucket', 'delete', 'website');
});

await step('the slider shows the bucket as of any moment, for reading only', async () => {
  await go('/bucket?b=photos', 'photos');
  await page.getByRole('button', { name: 'Time travel' }).click();
  const slider = page.getByRole('slider');
  await slider.focus();
  await page.keyboard.press('Home');
  await page.getByText('No objects at this time').waitFor();
  // The bucket was made versioned, which is the second event; the third is the first put.
  await page.keyboard.press('ArrowRight');
  await page.keyboard.press('ArrowRight');
  await row('plan.txt').waitFor();
  equal(await page.locator('tbody tr').count(), 1, 'objects right after the first put');
  holds(await page.getByRole('button', { name: 'Upload' }).isHidden(), 'nothing can be stored in the past');
  await page.screenshot({ path: join(SHOTS, 'travel.png') });
  await row('plan.txt').getByRole('link', { name: 'plan.txt', exact: true }).click();
  await page.locator('.preview pre').getByText('first draft').waitFor();
  await page.getByText('read-only view of an earlier').waitFor();
  await page.goBack();
  await page.getByRole('button', { name: 'Back to current' }).click();
  await row('cat.png').waitFor();
});

await step('several are downloaded as a zip, deleted, and brought back', async () => {
  for (const name of ['plan.txt', 'dropped.txt']) await page.getByLabel(`Select ${name}`).check();
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download zip' }).click()]);
  const bytes = readFileSync(await download.path());
  equal(bytes.subarray(0, 2).toString(), 'PK', 'begins like a zip');
  holds(bytes.includes('plan.txt') && bytes.includes('dropped.txt'), 'both names are in it');
  await page.getByRole('button', { name: 'Delete', exact: true }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete', exact: true }).click();
  await until(async () => (await row('plan.txt').count()) === 0, 'plan.txt is gone');
  await go('/object?b=photos&k=plan.txt', 'plan.txt');
  await page.getByRole('button', { name: 'Restore', exact: true }).click();
  await page.locator('.preview pre').getByText('first draft').waitFor();
  await page.locator('.timeline li').first().getByText('deleted version').waitFor();
  await go('/bucket?b=photos', 'photos');
  await page.getByLabel('Show deleted').check();
  await row('dropped.txt').getByText('deleted').waitFor();
  await page.getByRole('button', { name: 'Restore dropped.txt' }).click();
  await row('dropped.txt').getByText('7 B').waitFor();
});

await step('the log is live, filtered, and each line proves itself', async () => {
  await go('/log?kind=object.deleted', 'Events');
  await page.locator('.feed li').first().waitFor();
  equal(await page.locator('.feed li').count(), 4, 'two deletions, and the removal of their markers');
  await go('/log', 'Events');
  await page.locator('.badge', { hasText: 'live' }).waitFor();
  aws('s3', 'cp', '--no-progress', join(WORK, 'live.txt'), 's3://photos/live-2.txt');
  await page.locator('.feed li').first().getByRole('link', { name: 'photos/live-2.txt' }).waitFor({ timeout: 5000 });
});

await step('a snapshot is created and deleted, and the shares and stores are listed', async () => {
  await go('/snapshots', 'Snapshots');
  await page.getByRole('button', { name: 'Create snapshot' }).click();
  await page.getByRole('dialog').getByLabel('Bucket').selectOption('photos');
  await page.getByRole('dialog').getByLabel('Name').fill('monday');
  await page.getByRole('dialog').getByRole('button', { name: 'Create' }).click();
  await page.getByRole('row').filter({ hasText: 'monday' }).getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await page.getByText('No snapshots').waitFor();
  await go('/files', 'Network shares');
  await page.getByText('No bucket is exported').waitFor();
  await go('/stores', 'Stores');
  await page.getByText('All data is on the nodes').waitFor();
});

await step('a volume links to its snapshots', async () => {
  stead('volume', 'create', 'vm1', '--size', '10G');
  stead('volume', 'snapshot', 'create', 'vm1@monday');
  await go('/volumes', 'Volumes');
  await page.getByRole('link', { name: 'vm1' }).click();
  await page.getByRole('cell', { name: 'monday', exact: true }).waitFor();
});

await step('a key is made, its secret is shown once and works, and it is revoked', async () => {
  await go('/locks', 'Locks');
  await go('/keys', 'Keys');
  await page.getByRole('button', { name: 'New key' }).click();
  await page.getByLabel('User name').fill('backup');
  await page.getByRole('button', { name: 'Create key' }).click();
  await page.getByText('This is shown only once').waitFor();
  const [access, secret] = await page.locator('dialog .cid').allTextContents();
  holds(access.length > 8 && secret.length === 40, 'both are shown');
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
  await until(async () => !(await page.content()).includes(secret), 'the secret is gone from the page');
  await page.getByRole('row').filter({ hasText: access }).getByText('read and write own and shared buckets').waitFor();
  await page.getByRole('button', { name: `Revoke the key ${access} of backup` }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Revoke' }).click();
  await page.getByText(/^revoked/).waitFor();
});

await step('an inventory is planned with: checked, asked about, drawn, saved and opened again', async () => {
  const drawn = () => until(() => page.locator('.drawn img').evaluate((image) => image.complete && image.naturalWidth > 200).catch(() => false), 'a picture');
  await go('/plan', 'Plan');
  // It begins with the cluster, as it describes itself.
  await page.locator('.plan-tiles').waitFor();
  holds((await page.getByLabel('Inventory in lab.toml format').inputValue()).includes('[[node]]'), 'the cluster is an inventory');
  await drawn();
  const lab = readFileSync('lab/plan/tests/labs/three-cm4.toml', 'utf8');
  const dropped = await page.evaluateHandle((text) => {
    const data = new DataTransfer();
    data.items.add(new File([text], 'lab.toml', { type: '' }));
    return data;
  }, lab.replace('power = ["wall"]', 'power = ["wal"]'));
  await page.dispatchEvent('.inventory', 'drop', { dataTransfer: dropped });
  await page.getByText('1 error in the inventory').waitFor();
  await page.getByRole('button', { name: /^Line \d+$/ }).click();
  equal(await page.evaluate(() => document.activeElement.value.slice(document.activeElement.selectionStart, document.activeElement.selectionEnd)), 'name = "router"', 'the line that is chosen');
  await page.getByLabel('Inventory in lab.toml format').fill(lab);
  await page.getByRole('button', { name: 'Check', exact: true }).click();
  await page.getByText('router is a single point of failure for the power and network').waitFor();
  await drawn();
  const before = await page.locator('.drawn img').getAttribute('src');
  await page.getByLabel('Power', { exact: true }).check();
  await until(async () => (await page.locator('.drawn img').getAttribute('src')) !== before, 'another picture');
  await drawn();
  await page.getByLabel('Failure scenario').fill('unplug router');
  await page.keyboard.press('Enter');
  await page.getByText('Interpreted as: router fails.').waitFor();
  await page.getByRole('button', { name: 'Save …' }).click();
  await page.getByLabel('Bucket').fill('photos');
  await page.getByRole('button', { name: 'Save', exact: true }).click();
  await page.getByRole('link', { name: 'photos/lab.toml' }).waitFor();
  equal(stead('cat', 'photos/lab.toml'), lab, 'what is saved');
  await go('/plan?b=photos&k=lab.toml', 'Plan');
  await page.getByText('router is a single point of failure for the power and network').waitFor();
});

await step('health is checked, and a scrub reads every block', async () => {
  await go('/health', 'Health');
  await page.getByRole('button', { name: 'Scrub now' }).click();
  await page.locator('p[role=status]').getByText('no errors found').waitFor({ timeout: 60000 });
  holds((await page.locator('.charts .tile').count()) >= 5, 'charts');
});

await step('a number says where it comes from, to the mouse and to the keyboard', async () => {
  await go('/', 'Overview');
  for (const [bucket, key, size] of [['films', 'holiday.mp4', 9 << 20], ['backup', 'laptop/2026-11.tar', 14 << 20], ['notes', 'garden.md', 2048]]) {
    stead('bucket', 'create', bucket);
    stead('cp', file('some', Buffer.alloc(size, bucket)), `${bucket}/${key}`);
  }
  await page.locator('.bars li').nth(3).waitFor();
  equal(await page.locator('.power .tile').count(), 0, 'figures of power where nothing measures it');
  const number = page.locator('.disk-space [data-source]').last();
  await number.hover();
  await page.getByRole('tooltip').getByText('Current objects in all buckets').waitFor();
  await page.mouse.move(0, 0);
  await number.focus();
  await page.getByRole('tooltip').waitFor();
});

await step('guides are listed and read, and the one about outages says how the node is', async () => {
  await navigate(page, 'Guides');
  await page.getByRole('heading', { level: 1, name: 'Guides' }).waitFor();
  const told = steadJson('guide');
  equal(await page.locator('dl.guides a').count(), told.length, 'guides');
  await page.getByRole('link', { name: 'In an outage' }).click();
  await page.getByRole('heading', { level: 1, name: 'In an outage' }).waitFor();
  await page.getByText('is the leader, and writes are accepted').waitFor();
  await page.getByText('This node detects no problems').waitFor();
  equal(await page.locator('article h2').first().textContent(), 'No node responds', 'the order where nothing is wrong');
  holds((await page.locator('article pre').first().textContent()).startsWith('$ stead node list'), 'commands are shown as they are typed');
  await page.getByRole('link', { name: 'replacing a disk' }).first().click();
  await page.getByRole('heading', { level: 1, name: 'Replacing a disk' }).waitFor();
});

await hostile({ page, origin, wrong, step });
await bucketTools(browser, origin);
await databases(browser, origin);
await trash(browser, origin);
await keySignIn(browser);
await everyPage({ browser, context, origin, step, shots: SHOTS });
await power({ browser, step });
await mirrors(browser);

await step('the pages said nothing wrong and asked nobody else', () => holds(wrong.length === 0, wrong.join('\n')));

await step('a node that waits is let in by a click, shown with what may fail and what it draws, tried, drained, and let go', async () => {
  const ticket = stead('ticket').trim();
  const meter = plug({ watts: 120, energy: 5000 });
  const data = join(WORK, 'joiner');
  mkdirSync(data, { mode: 0o700 });
  writeFileSync(join(data, 'stead.toml'), `[power]\nevery_seconds = 1\nsources = ["shelly http://${await listening(meter)}"]\n`);
  const joiner = spawn(process.env.STEAD_BIN, ['up', '--data', data, '--listen', '127.0.0.1:0', '--name', 'cellar', '--join', ticket, '--json'], { stdio: ['ignore', 'pipe', 'ignore'] });
  try {
    const lines = createInterface({ input: joiner.stdout })[Symbol.asyncIterator]();
    const { code } = JSON.parse((await lines.next()).value);
    await go('/cluster', 'Cluster');
    await page.getByText(code).waitFor();
    await page.getByRole('button', { name: `Approve cellar with code ${code}` }).click();
    holds(JSON.parse((await lines.next()).value).ready, 'it is ready');
    await page.mouse.click(2, 2);
    const nodes = page.locator('tbody').first().locator('tr');
    await until(async () => (await nodes.count()) === 2, 'both nodes are shown', 15000);
    await nodes.nth(1).getByText('in sync').waitFor({ timeout: 20000 });
    await nodes.nth(1).getByText(/free of/).waitFor();
    equal(await nodes.nth(1).locator('[data-label=Version]').textContent(), steadJson('status').release, 'version');
    const { addresses } = steadJson('cluster', 'status').nodes.find(({ name }) => name === 'cellar');
    await nodes.nth(1).getByText(addresses[0]).waitFor();
    const fails = page.locator('tr', { hasText: 'node cellar' });
    await fails.getByText('available', { exact: true }).waitFor();
    await look(page, 'the cluster of two');
    await page.screenshot({ path: join(SHOTS, 'cluster.png') });
    await page.getByRole('button', { name: 'Drill: failure of node cellar' }).click({ timeout: 60000 });
    await page.getByRole('dialog').getByLabel('Seconds').fill('300');
    await page.getByRole('dialog').getByRole('button', { name: 'Start drill' }).click();
    await page.getByText('Drill running: node cellar').waitFor();
    await page.mouse.click(2, 2);
    await nodes.nth(1).getByText('offline').waitFor({ timeout: 60000 });
    await look(page, 'the cluster during a drill');
    await page.getByRole('button', { name: 'Stop the drill' }).click();
    await page.getByText('Drill stopped').first().waitFor();
    await page.mouse.click(2, 2);
    await nodes.nth(1).getByText('in sync').waitFor({ timeout: 60000 });
    await go('/', 'Overview');
    await page.getByText('can fail').waitFor();
    await page.locator('.power .tile', { hasText: 'Power by node' }).getByText('120 W', { exact: true }).waitFor({ timeout: 60000 });
    await go('/cluster', 'Cluster');
    await page.getByRole('button', { name: 'Drain cellar' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
    await page.mouse.click(2, 2);
    await nodes.nth(1).getByText('draining').waitFor({ timeout: 10000 });
    await page.getByRole('button', { name: 'Remove cellar' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
    await page.mouse.click(2, 2);
    await until(async () => (await nodes.count()) === 1, 'one is left', 15000);
  } finally {
    joiner.kill('SIGKILL');
    meter.close();
  }
});

await step('after sign-out the cookie is worth nothing, and its streams are over', async () => {
  const stolen = (await context.cookies()).map(({ name, value }) => `${name}=${value}`).join('; ');
  const headers = { cookie: stolen };
  equal((await fetch(`${origin}/api/v1/status`, { headers })).status, 200, 'before');
  const stream = await fetch(`${origin}/api/v1/events`, { headers });
  await go('/', 'Overview');
  await page.getByRole('button', { name: /^Sign out/ }).first().click();
  await page.getByText('Signed out').waitFor();
  equal((await fetch(`${origin}/api/v1/status`, { headers })).status, 401, 'after');
  const reader = stream.body.getReader();
  await until(async () => (await reader.read()).done, 'the stream ends');
});

await browser.close();
finish();
