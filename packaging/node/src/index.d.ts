import type { TestContext } from "node:test";

/** Returns `HIGHWATER_BIN`, or else the binary of this package, or else the name for `PATH`. */
export function findBinary(): string;

/** The broker could not be started, or refused a control. */
export class BrokerError extends Error {}

/** A single node or a cluster. Each control resolves when it has taken effect. */
export class TestBroker implements AsyncDisposable {
  /** Starts a broker on loopback. */
  static start(options?: StartOptions): Promise<TestBroker>;
  /**
   * Controls a running broker, and leaves it running. That broker has no log here, and its client
   * settings are only `bootstrap.servers`.
   */
  static attach(options?: AttachOptions): TestBroker;
  private constructor();

  /** The `host:port` of each broker, with commas. */
  readonly bootstrapServers: string;
  /** The same addresses as a list. */
  readonly seeds: string[];
  readonly controlUrl: string;
  /** Serves REST, gRPC, the schema registry and the console. */
  readonly gatewayUrl?: string;
  /** Serves the metrics, if `highwater.http.listen` is set. */
  readonly httpUrl?: string;
  readonly dataDir?: string;
  /** All that librdkafka needs to connect as the first user. */
  readonly clientSettings: Record<string, string>;
  /** The same for a consumer whose classic group rebalances at once. */
  readonly consumerSettings: Record<string, string>;

  /** Shuts down one broker or all. The data and the ports are kept for `restart`. */
  stop(id?: number): Promise<void>;
  /** Stops one broker or all like a killed process. */
  crash(id?: number): Promise<void>;
  /** Starts one broker or all again, each after a shutdown if it is running. */
  restart(id?: number): Promise<void>;
  /** Cuts a broker off from its cluster. Requests to it get no response until `heal`. */
  isolate(id: number): Promise<void>;
  heal(id: number): Promise<void>;
  /** False while all brokers are stopped or isolated. */
  isRunning(): Promise<boolean>;
  /** The id of the controller of a cluster. */
  controller(): Promise<number | null>;
  leader(topic: string, partition: number): Promise<number>;
  /** Makes a broker the leader of a partition, and its preferred leader. */
  moveLeader(topic: string, partition: number, id: number): Promise<void>;
  /** Compacts a topic now, including its active segments. */
  compact(topic: string): Promise<void>;
  advanceClock(ms: number): Promise<void>;
  /** The sum of all clock advances, in milliseconds. */
  clockOffset(): Promise<number>;

  /** Waits until a group is stable with exactly that many members. */
  waitUntilStable(group: string, members: number, options?: Wait): Promise<void>;
  /** Waits until a topic has had at least `records` records, or one, and a group has committed all. */
  waitUntilConsumed(
    group: string,
    topic: string,
    options?: Wait & { records?: number },
  ): Promise<void>;
  /** Ends the session of the member with this member id, client id or instance id. */
  expireMember(group: string, member: string): Promise<void>;
  /** Writes records. Text or bytes are the value of a record without a key. */
  produce(topic: string, ...records: (NewRecord | Content)[]): Promise<Position[]>;
  /** Waits for at least `count` committed records, or one. Returns all by partition and offset. */
  records(topic: string, options?: Wait & { count?: number }): Promise<StoredRecord[]>;

  inject(fault: Fault): Promise<InjectedFault>;
  faults(): Promise<(Fault & { id: number; fired: number })[]>;
  /** Removes all faults and ends their delays. */
  clearFaults(): Promise<void>;
  /** The last requests that match all fields of the filter, oldest first. */
  requests(filter?: RequestFilter): Promise<Request[]>;
  /** Tells which records each group has skipped or got again. Also works after `close`. */
  report(): Promise<Report>;

  log(): string;
  /** The report and the end of the log, for the failure hook of another test runner. */
  diagnostics(): Promise<string>;
  /** Ends the process and removes its data. */
  close(): Promise<void>;
  /** Closes the broker, and applies `strict`. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface Options {
  /** The broker is closed when this test ends, and adds its diagnostics if the test fails. */
  test?: TestContext;
  /** Fails the test, or the block of `await using`, on lost records or an incomplete report. */
  strict?: boolean;
  /** Limits the start, the shutdown and each control. The default is 60,000. */
  timeoutMs?: number;
}

export interface StartOptions extends Options {
  /** Each has the form `NAME[:PARTITIONS][:KEY=VALUE]...`. */
  topics?: string[];
  /** The keys are Kafka's names. */
  settings?: Record<string, string | number | boolean>;
  /** Starts a cluster with the ids 1 to N in place of a single node. */
  brokers?: number;
  /** Serves TLS with generated certificates. */
  tls?: boolean;
  /** Each has the form `NAME:PASSWORD`. They make a login necessary. */
  users?: string[];
  /** Advertises only the APIs and versions of a release of Kafka, such as "2.8". */
  asVersion?: string;
  /** Starts a single node on a temporary copy of a stopped node's data directory. */
  fromDir?: string;
  /** A seed for random faults. */
  chaos?: number;
}

/** The defaults are those of `highwater dev -- COMMAND`. */
export interface AttachOptions extends Options {
  controlUrl?: string;
  bootstrapServers?: string;
}

export interface Wait {
  /** The default is 30,000. */
  timeoutMs?: number;
}

/** Text is written as UTF-8. */
export type Content = string | Uint8Array;

export interface NewRecord {
  key?: Content | null;
  value?: Content | null;
  headers?: { name: string; value?: Content | null }[];
  /** By default where Java's client puts the key, and 0 without a key. */
  partition?: number;
  /** Milliseconds since the epoch. */
  timestamp?: number;
}

export interface Position {
  partition: number;
  offset: number;
}

export interface StoredRecord extends Position {
  timestamp: number;
  key: Buffer | null;
  value: Buffer | null;
  headers: { name: string; value: Buffer | null }[];
}

/**
 * Disturbs the next requests that match all of its filters. It needs exactly one of the actions,
 * which are the fields from `error` to `count`.
 */
export interface Fault {
  /** The name or the number of a Kafka error code. */
  error?: string | number;
  delayMs?: number;
  /** Delays the request until the fault is removed. */
  hold?: boolean;
  throttleMs?: number;
  disconnect?: boolean;
  /** Ends the session of the request's sender. */
  expireMember?: boolean;
  /** Moves the request's coordinator, or else its first partition. */
  moveLeader?: boolean;
  /** Only counts the requests, by default all. */
  count?: boolean;

  api?: string | null;
  topic?: string | null;
  partition?: number | null;
  group?: string | null;
  transactionalId?: string | null;
  clientId?: string | null;
  broker?: number | null;

  /** How many matching requests pass first. */
  after?: number;
  /** How many requests are disturbed. The default is one. */
  times?: number | "always";
  /** Lets the request take effect first. */
  afterEffect?: boolean;
}

export interface InjectedFault {
  readonly id: number;
  /** The number of requests that it has disturbed or counted so far. */
  fired(): Promise<number>;
  /** Waits until it has fired that many `times`, or once. */
  waitUntilFired(options?: Wait & { times?: number }): Promise<void>;
  /** Removes the fault and ends its delays. */
  remove(): Promise<void>;
}

export interface RequestFilter {
  api?: string;
  clientId?: string;
  topic?: string;
  group?: string;
}

/** A field that the request's API lacks is null or empty. */
export interface Request {
  sequence: number;
  timestamp: number;
  broker: number;
  api: string;
  version: number;
  clientId: string;
  groups: string[];
  memberId: string | null;
  transactionalId: string | null;
  topics: string[];
  partitions: { topic: string; partition: number; offset: number | null; records: number | null }[];
  acks: number | null;
  compression: string | null;
  idempotent: boolean | null;
  isolationLevel: string | null;
  committed: boolean | null;
  /** The name of the first error in the response. */
  error: string | null;
  disconnected: boolean;
  fault: Fault | null;
}

export interface Report {
  /** The sum of `skipped` and `committedUndelivered` over all groups. */
  lost: number;
  /** Why `strict` fails the test. */
  strictFailure: string | null;
  /** The printed form. */
  text: string;
  groups: GroupReport[];
  findings: { kind: string; count: number; message: string }[];
  chaos: { seed: number; count: number; faults: Fault[] } | null;
}

export interface GroupReport {
  group: string;
  topic: string;
  acknowledged: number;
  delivered: number;
  repeated: number;
  skipped: number;
  committedUndelivered: number;
  causes: string[];
}
