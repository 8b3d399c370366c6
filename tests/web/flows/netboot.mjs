// An administrator lists a machine, chooses its disk and gets the recovery key.

import { flow, given, inspect, navigate, signIn } from './flow.mjs';

await flow('netboot', async (open) => {
  const page = await open(given.origin);
  await signIn(page, given.origin, 'boss', given.password);
  await navigate(page, 'New machines');
  await page.getByRole('button', { name: 'Add a machine' }).click();
  await page.getByLabel('Name', { exact: true }).fill('shed');
  await page.getByLabel('MAC address').fill(given.mac);
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByRole('button', { name: 'Install shed' }).click();
  await page.getByText('ntfs "<b>Family</b>"').waitFor();
  await page.getByLabel('Serial number of the disk to erase').fill('BLANK1');
  await page.getByLabel('Encryption').selectOption('passphrase');
  for (const label of ['Passphrase', 'Passphrase again']) await page.getByLabel(label, { exact: true }).fill('correct horse battery');
  await inspect(page, 'netboot-approval');
  await page.getByRole('button', { name: 'Erase and install' }).click();
  console.log(await page.getByRole('dialog', { name: 'Recovery key of shed' }).locator('pre').textContent());
  await page.getByRole('button', { name: 'Close' }).click();
  await page.getByText('Installed; waiting for it to join').waitFor();
  await inspect(page, 'netboot-installed');
});
