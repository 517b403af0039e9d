// The few requests of the Kafka protocol that no command or route makes. All text is ASCII.

/** @type {(size: number) => (value: number) => Buffer} */
const integer = (size) => (value) => {
  const bytes = Buffer.alloc(size);
  bytes.writeIntBE(value, 0, size);
  return bytes;
};
const [int8, int16, int32] = [integer(1), integer(2), integer(4)];

/** @param {string} text */
function string(text) {
  return Buffer.concat([int16(text.length), Buffer.from(text)]);
}

/**
 * @param {number} key
 * @param {number} version
 * @param {Buffer[]} fields
 */
function frame(key, version, fields) {
  // A correlation id, and no client id.
  const request = Buffer.concat([int16(key), int16(version), int32(1), int16(-1), ...fields]);
  return Buffer.concat([int32(request.length), request]);
}

/** @param {string[]} names of topics with one partition */
export function createTopicsRequest(names) {
  // Partitions, replication factor, and no assignments or configs.
  const settings = [int32(1), int16(1), int32(0), int32(0)];
  const topics = names.flatMap((name) => [string(name), ...settings]);
  const [timeoutMs, validateOnly] = [int32(600_000), int8(0)];
  return frame(19, 2, [int32(names.length), ...topics, timeoutMs, validateOnly]);
}

/**
 * The requests of a producer that keeps its epoch across transactions, as librdkafka does.
 * @param {string} id
 */
export function transactionRequests(id) {
  return {
    findCoordinator: frame(10, 1, [string(id), int8(1)]),
    /** Its response has the error code at byte 4, and then the producer's id and epoch. */
    init: frame(22, 0, [string(id), int32(600_000)]),
    /**
     * Its response ends with the error code.
     * @param {Buffer} producer
     * @param {string} topic
     */
    begin: (producer, topic) =>
      frame(24, 0, [string(id), producer, int32(1), string(topic), int32(1), int32(0)]),
    /**
     * Likewise.
     * @param {Buffer} producer
     */
    commit: (producer) => frame(26, 0, [string(id), producer, int8(1)]),
  };
}
