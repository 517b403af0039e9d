openapi: 3.1.1
info:
  title: The controls of a Highwater test broker
  version: 0.2.0
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: >-
    Served by `highwater dev`, and by a container with HIGHWATER_CONTROL, without authentication.
    Each call returns when it has taken effect. A field that is null counts as absent, and an
    unknown field is refused. docs/start/testing.md explains the controls.

    A POST or DELETE with a query, or with a body that its route does not take, is refused. To keep
    web pages out, so is a request with an Origin or Sec-Fetch-Site header, and on loopback one
    whose Host is neither localhost nor an IP address. At most 128 waits run at a time, and each
    ends if its client closes its side of the connection.
security: []

paths:
  /status:
    get:
      operationId: status
      summary: The state of the brokers and of the clock
      responses: &status
        "200": {$ref: "#/components/responses/Status"}
        default: &error {$ref: "#/components/responses/Error"}
  /stop:
    post: {operationId: stop, summary: Shuts all brokers down cleanly, responses: *status}
  /crash:
    post: {operationId: crash, summary: Stops all brokers like killed processes, responses: *status}
  /restart:
    post: {operationId: restart, summary: Starts all brokers on the same data and ports, responses: *status}
  /brokers/{id}/{action}:
    post:
      operationId: changeBroker
      summary: Stops, crashes, restarts, isolates or heals one broker
      parameters:
        - $ref: "#/components/parameters/Id"
        - {name: action, in: path, required: true, schema: {enum: [stop, crash, restart, isolate, heal]}}
      responses: *status
  /leaders:
    post:
      operationId: moveLeader
      summary: Makes a broker the leader and first replica of a partition
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Leader"}}}}
      responses: &leader
        "200": {$ref: "#/components/responses/Leader"}
        default: *error
  /leaders/{topic}/{partition}:
    get:
      operationId: leader
      summary: The leader of a partition
      parameters:
        - {name: topic, in: path, required: true, schema: {type: string}}
        - {name: partition, in: path, required: true, schema: &count {type: integer, minimum: 0}}
      responses: *leader
  /compact:
    post:
      operationId: compact
      summary: Compacts a topic now, including its active segments
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Compact"}}}}
      responses: *status
  /clock/advance:
    post:
      operationId: advanceClock
      summary: Moves the clock ahead, by at most 1,000 years in all
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Advance"}}}}
      responses: *status
  /members/expire:
    post:
      operationId: expireMember
      summary: Ends the session of one member of a group
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Member"}}}}
      responses: *status
  /records:
    post:
      operationId: produce
      summary: Writes records. No fault disturbs this
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Produce"}}}}
      responses:
        "200":
          description: The position of each record
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Position"}}}}
        default: *error
  /wait/records:
    post:
      operationId: records
      summary: Waits until a topic has at least `count` committed records
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/WaitRecords"}}}}
      responses:
        "200":
          description: All its committed records, by partition and offset, up to 64 MiB
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Record"}}}}
        default: *error
  /wait/stable:
    post:
      operationId: waitUntilStable
      summary: Waits until a group is stable with exactly that many members
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/WaitStable"}}}}
      responses: *status
  /wait/consumed:
    post:
      operationId: waitUntilConsumed
      summary: Waits until a topic has had at least that many records, and a group has committed all
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/WaitConsumed"}}}}
      responses: *status
  /wait/fired:
    post:
      operationId: waitUntilFired
      summary: Waits until a fault has fired that often
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/WaitFired"}}}}
      responses: &fault
        "200": {$ref: "#/components/responses/Fault"}
        default: *error
  /faults:
    get:
      operationId: faults
      summary: Lists the faults
      responses: &faults
        "200": {$ref: "#/components/responses/Faults"}
        default: *error
    post:
      operationId: inject
      summary: Adds a fault, which disturbs the next requests that match all of its filters
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Fault"}}}}
      responses: *fault
    delete: {operationId: clearFaults, summary: Removes all faults and ends their delays, responses: *faults}
  /faults/{id}:
    parameters: [{$ref: "#/components/parameters/Id"}]
    get: {operationId: fault, summary: One fault, responses: *fault}
    delete: {operationId: removeFault, summary: Removes a fault and ends its delays, responses: *fault}
  /requests:
    get:
      operationId: requests
      summary: The last requests of clients that match all filters
      parameters:
        - {name: api, in: query, schema: {type: string}}
        - {name: client_id, in: query, schema: {type: string}}
        - {name: topic, in: query, schema: {type: string}}
        - {name: group, in: query, schema: {type: string}}
      responses:
        "200":
          description: About the last 2,000 of each API, oldest first
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Request"}}}}
        default: *error
  /report:
    get:
      operationId: report
      summary: Which acknowledged records each group has skipped or got again
      responses:
        "200":
          description: The report, which docs/start/lost-records.md explains
          content: {application/json: {schema: {$ref: "#/components/schemas/Report"}}}
        default: *error

components:
  parameters:
    Id: {name: id, in: path, required: true, schema: *count}

  responses:
    Status:
      description: The state after the call
      content: {application/json: {schema: {$ref: "#/components/schemas/Status"}}}
    Leader:
      description: The partition and its leader
      content: {application/json: {schema: {$ref: "#/components/schemas/Leader"}}}
    Fault:
      description: The fault
      content: {application/json: {schema: {$ref: "#/components/schemas/FaultStatus"}}}
    Faults:
      description: The faults
      content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/FaultStatus"}}}}
    Error:
      description: >-
        400 for an invalid request, 403 for one from a web page, 404 for something that does not
        exist, 405 for a wrong method, 408 for a wait that has timed out, 409 for a request that the
        present state does not allow, 413 for a body over 16 MiB, and 500 if a broker has failed.
      content:
        application/json:
          schema: {type: object, required: [error], properties: {error: {type: string}}}

  schemas:
    Status:
      type: object
      additionalProperties: false
      required: [running, clock_offset_ms]
      properties:
        running: {type: boolean, description: False while all brokers are stopped or isolated}
        clock_offset_ms: *count
        controller: {type: [integer, "null"], description: Only in a cluster}
        brokers:
          type: object
          description: Only in a cluster. The keys are the ids
          additionalProperties: {enum: [running, stopped, isolated]}
    Leader:
      type: object
      additionalProperties: false
      required: [topic, partition, broker]
      properties: {topic: {type: string}, partition: *count, broker: *count}
    Compact:
      type: object
      additionalProperties: false
      required: [topic]
      properties: {topic: {type: string}}
    Advance:
      type: object
      additionalProperties: false
      required: [ms]
      properties: {ms: *count}
    Member:
      type: object
      additionalProperties: false
      required: [group, member]
      properties:
        group: {type: string}
        member: {type: string, description: "A member id, client.id or group.instance.id"}

    Produce:
      type: object
      additionalProperties: false
      required: [topic, records]
      properties:
        topic: {type: string}
        records: {type: array, items: {$ref: "#/components/schemas/NewRecord"}}
        encoding: {$ref: "#/components/schemas/Encoding"}
    Encoding:
      description: Of keys, values and the values of headers
      enum: [text, base64]
      default: text
    NewRecord:
      type: object
      additionalProperties: false
      properties:
        key: &text {type: [string, "null"]}
        value: *text
        headers: {type: array, items: {$ref: "#/components/schemas/Header"}}
        partition:
          type: [integer, "null"]
          description: By default where Java's client puts the key, and 0 without a key
        timestamp: {type: [integer, "null"], description: Milliseconds since the epoch}
    Header:
      type: object
      additionalProperties: false
      required: [name]
      properties: {name: {type: string}, value: *text}
    Position:
      type: object
      additionalProperties: false
      required: [partition, offset]
      properties: {partition: *count, offset: *count}
    Record:
      type: object
      additionalProperties: false
      required: [partition, offset, timestamp, key, value, headers]
      properties:
        partition: *count
        offset: *count
        timestamp: {type: integer}
        key: *text
        value: *text
        headers: {type: array, items: {$ref: "#/components/schemas/Header"}}

    WaitRecords:
      type: object
      additionalProperties: false
      required: [topic]
      properties:
        topic: {type: string}
        count: &one {type: integer, minimum: 0, default: 1}
        encoding: {$ref: "#/components/schemas/Encoding"}
        timeout_ms: &timeout {type: integer, minimum: 0, default: 30000}
    WaitStable:
      type: object
      additionalProperties: false
      required: [group, members]
      properties: {group: {type: string}, members: *count, timeout_ms: *timeout}
    WaitConsumed:
      type: object
      additionalProperties: false
      required: [group, topic]
      properties: {group: {type: string}, topic: {type: string}, records: *one, timeout_ms: *timeout}
    WaitFired:
      type: object
      additionalProperties: false
      required: [fault]
      properties: {fault: *count, times: *one, timeout_ms: *timeout}

    Fault: {$ref: "#/components/schemas/FaultFields", unevaluatedProperties: false}
    FaultStatus:
      $ref: "#/components/schemas/FaultFields"
      unevaluatedProperties: false
      required: [id, fired]
      properties: {id: *count, fired: *count}
    FaultFields:
      type: object
      description: Exactly one of the first eight fields, which are the actions, and any of the others
      properties:
        error: {type: [string, integer], description: "A Kafka error code: its name or its number"}
        delay_ms: *count
        hold: {type: boolean, description: Delays the request until the fault is removed}
        throttle_ms: *count
        disconnect: {type: boolean}
        expire_member: {type: boolean, description: Ends the session of the request's sender}
        move_leader: {type: boolean, description: Moves the request's coordinator or first partition}
        count: {type: boolean, description: Only counts the requests}
        api: *text
        topic: *text
        partition: &number {type: [integer, "null"]}
        group: *text
        transactional_id: *text
        client_id: *text
        broker: *number
        after: {type: integer, minimum: 0, description: How many matching requests pass first}
        times:
          description: By default 1, and with `count` always
          oneOf: [{type: integer, minimum: 1}, {const: always}]
        after_effect: {type: boolean, description: Lets the request take effect first}

    Request:
      type: object
      description: A field that the request's API lacks is null or empty
      additionalProperties: false
      required: [sequence, timestamp, broker, api, version, client_id, groups, topics, partitions, disconnected]
      properties:
        sequence: *count
        timestamp: {type: integer}
        broker: *count
        api: {type: string}
        version: *count
        client_id: {type: string}
        groups: &texts {type: array, items: {type: string}}
        member_id: *text
        transactional_id: *text
        topics: *texts
        partitions:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [topic, partition]
            properties: {topic: {type: string}, partition: {type: integer}, offset: *number, records: *number}
        acks: *number
        compression: {enum: [none, gzip, snappy, lz4, zstd, null]}
        idempotent: {type: [boolean, "null"]}
        isolation_level: {enum: [read_committed, read_uncommitted, null]}
        committed: {type: [boolean, "null"]}
        error: *text
        disconnected: {type: boolean}
        fault: {oneOf: [{$ref: "#/components/schemas/Fault"}, {type: "null"}]}
    Report:
      type: object
      additionalProperties: false
      required: [lost, strict_failure, text, groups, findings, chaos]
      properties:
        lost: {type: integer, description: The sum of skipped and committed_undelivered}
        strict_failure: {type: [string, "null"], description: Why a strict run fails}
        text: {type: string}
        groups: {type: array, items: {$ref: "#/components/schemas/GroupReport"}}
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}}
        chaos:
          type: [object, "null"]
          additionalProperties: false
          required: [seed, count, faults]
          properties:
            seed: *count
            count: *count
            faults: {type: array, items: {$ref: "#/components/schemas/Fault"}}
    GroupReport:
      type: object
      additionalProperties: false
      required: [group, topic, acknowledged, delivered, repeated, skipped, committed_undelivered, causes]
      properties:
        group: {type: string}
        topic: {type: string}
        acknowledged: *count
        delivered: *count
        repeated: *count
        skipped: *count
        committed_undelivered: *count
        causes: *texts
    Finding:
      type: object
      additionalProperties: false
      required: [kind, count, message]
      properties:
        kind: {enum: [duplicate_writes, split_keys, unfired_fault, saved_by_default, shared_client_id, unfollowed_group, incomplete]}
        count: *count
        message: {type: string}
