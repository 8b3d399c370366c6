// @ts-check
// Starts a workflow for each event of a durable subscription, and acknowledges the event when the workflow has finished.

const { Client } = require('./client.js');

class SteadTrigger {
  description = {
    displayName: 'Stead Trigger',
    name: 'steadTrigger',
    icon: 'fa:stream',
    group: ['trigger'],
    version: 1,
    description: 'Starts the workflow for events of streams or buckets',
    defaults: { name: 'Stead Trigger' },
    inputs: [],
    outputs: ['main'],
    credentials: [{ name: 'steadApi', required: true }],
    properties: [
      { displayName: 'Subscription', name: 'subscription', type: 'string', default: '', required: true, description: 'Stead stores the position under this name. Give each trigger its own.' },
      { displayName: 'Source', name: 'source', type: 'string', default: '', required: true, description: 'A stream, PREFIX* or bucket/NAME' },
      { displayName: 'Event Types', name: 'types', type: 'string', default: '', description: 'Separated by commas. The default is all.' },
      { displayName: 'Skip Existing Events', name: 'fromNow', type: 'boolean', default: false },
      { displayName: 'Attempts', name: 'attempts', type: 'number', typeOptions: { minValue: 1 }, default: 5, description: 'Failed executions before an event becomes a dead letter' },
    ],
  };

  /** @this {any} n8n's ITriggerFunctions */
  async trigger() {
    const [client, stop] = [new Client(await this.getCredentials('steadApi')), new AbortController()];
    const [name, source] = [this.getNodeParameter('subscription'), this.getNodeParameter('source')];
    const types = String(this.getNodeParameter('types')).split(',').map((type) => type.trim()).filter(Boolean);
    const closeFunction = async () => stop.abort();
    // A test run shows the first matching event, and leaves the subscription alone.
    const manualTriggerFunction = async () => {
      for (let page = { events: [], next: 0 }; !stop.signal.aborted;) {
        page = await client.call('GET', 'stream-events', { query: { source, type: types[0], after: page.next, limit: 1, wait: 10 } });
        if (page.events.length) return this.emit([[{ json: page.events[0] }]]);
      }
      return undefined;
    };
    if (this.getMode() === 'manual') return { closeFunction, manualTriggerFunction };

    await client.call('PUT', `subscriptions/${name}`, { json: { source, types, from_now: this.getNodeParameter('fromNow') } });
    /** @param {object} event */
    const execute = async (event) => {
      const finished = this.helpers.createDeferredPromise();
      this.emit([[{ json: event }]], undefined, finished);
      const run = await finished.promise;
      if (!run || run.data.resultData.error) throw new Error(run?.data.resultData.error.message ?? 'the execution did not finish');
    };
    /** @param {Error} error */
    const onError = (error) => this.logger.warn(`Stead subscription ${name}: ${error.message}`);
    void client.consume(name, execute, { signal: stop.signal, attempts: Math.max(1, this.getNodeParameter('attempts')), onError });
    return { closeFunction };
  }
}

module.exports = { SteadTrigger };
