/** Formats a count with its noun: `1 host`, `2 hosts`. Pass `many` for an irregular plural. */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
