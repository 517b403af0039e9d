/** An integer of up to 64 bits. It is a `bigint` only if a `number` would round it. */
type Int64 = number | bigint;

/** JSON.parse source text access, which TypeScript's library does not declare. */
interface JSON {
  parse(
    text: string,
    reviver: (key: string, value: unknown, context: { source?: string }) => unknown,
  ): unknown;
  isRawJSON(value: unknown): boolean;
  rawJSON(text: string): unknown;
}
