/** The keys of the matching entries. Unlike `[...map].filter`, it allocates nothing per entry. */
export function findKeys<K, V>(
  map: ReadonlyMap<K, V>,
  matches: (value: V, key: K) => boolean,
): K[] {
  const keys: K[] = [];
  map.forEach((value, key) => {
    if (matches(value, key)) keys.push(key);
  });
  return keys;
}
