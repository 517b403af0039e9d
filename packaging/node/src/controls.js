// The controls, with a method for each route. index.d.ts has the documentation.

export class Controls {
  #client;

  constructor(client) {
    this.#client = client;
  }

  stop(id) {
    return this.#change("stop", id);
  }

  crash(id) {
    return this.#change("crash", id);
  }

  restart(id) {
    return this.#change("restart", id);
  }

  isolate(id) {
    return this.#change("isolate", id);
  }

  heal(id) {
    return this.#change("heal", id);
  }

  async #change(action, id) {
    await this.#client.request(
      "POST",
      id === undefined ? `/${action}` : `/brokers/${id}/${action}`,
    );
  }

  async isRunning() {
    return (await this.#client.request("GET", "/status")).running;
  }

  async controller() {
    return (await this.#client.request("GET", "/status")).controller ?? null;
  }

  async leader(topic, partition) {
    const path = `/leaders/${encodeURIComponent(topic)}/${partition}`;
    return (await this.#client.request("GET", path)).broker;
  }

  async moveLeader(topic, partition, broker) {
    await this.#client.request("POST", "/leaders", { topic, partition, broker });
  }

  async compact(topic) {
    await this.#client.request("POST", "/compact", { topic });
  }

  async advanceClock(ms) {
    await this.#client.request("POST", "/clock/advance", { ms });
  }

  async clockOffset() {
    return (await this.#client.request("GET", "/status")).clockOffsetMs;
  }

  async waitUntilStable(group, members, options) {
    await this.#client.wait("stable", { ...checked(options), group, members });
  }

  async waitUntilConsumed(group, topic, options) {
    await this.#client.wait("consumed", { ...checked(options), group, topic });
  }

  async expireMember(group, member) {
    await this.#client.request("POST", "/members/expire", { group, member });
  }

  async produce(topic, ...records) {
    const body = { topic, records: records.map(encodeRecord), encoding: "base64" };
    return await this.#client.request("POST", "/records", body);
  }

  async records(topic, options) {
    const records = await this.#client.wait("records", { ...checked(options), topic, encoding: "base64" });
    return records.map((record) => convertContent(record, (text) => Buffer.from(text, "base64")));
  }

  async inject(fault) {
    const { id } = await this.#client.request("POST", "/faults", fault);
    return new InjectedFault(id, this.#client);
  }

  faults() {
    return this.#client.request("GET", "/faults");
  }

  async clearFaults() {
    await this.#client.request("DELETE", "/faults");
  }

  requests(filter = {}) {
    return this.#client.query("/requests", filter);
  }

  report() {
    return this.#client.request("GET", "/report");
  }
}

class InjectedFault {
  #client;

  constructor(id, client) {
    this.id = id;
    this.#client = client;
  }

  async fired() {
    return (await this.#client.request("GET", `/faults/${this.id}`)).fired;
  }

  async waitUntilFired(options) {
    await this.#client.wait("fired", { ...checked(options), fault: this.id });
  }

  async remove() {
    await this.#client.request("DELETE", `/faults/${this.id}`);
  }
}

/** The other fixtures take a number in this place, which would be ignored here. */
function checked(options = {}) {
  if (typeof options !== "object") throw new TypeError("the options of a wait must be an object");
  return options;
}

function encodeRecord(record) {
  const isValue = typeof record === "string" || record instanceof Uint8Array;
  const toBase64 = (content) => Buffer.from(content).toString("base64");
  return convertContent(isValue ? { value: record } : record, toBase64);
}

function convertContent({ key, value, headers = [], ...rest }, convert) {
  const nullable = (content = null) => (content === null ? null : convert(content));
  return {
    ...rest,
    key: nullable(key),
    value: nullable(value),
    headers: headers.map((header) => ({ ...header, value: nullable(header.value) })),
  };
}
