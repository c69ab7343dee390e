import type { Mutant } from "../mutant.ts";

const test = "test/gateway/store/reservations.test.ts";

export const RESERVATION_MUTANTS: readonly Mutant[] = [
{
name:"reservations/commits-after-fence",invariant:"G26: a fenced stripe cannot commit.",file:"osd/class/bucket-index/reservations.ts",find:"isFenced || isExpired",replace:"isExpired",killedBy:{test,title:"after the sweep has fenced"}},
{
name:"reservations/commits-after-expiry",invariant:"G26: a shard that has lost its fence still refuses an expired reservation.",file:"osd/class/bucket-index/reservations.ts",find:"isFenced || isExpired",replace:"isFenced",killedBy:{test,title:"reverted to before the fence"}},
{
name:"reservations/split-drops-fence",invariant:"G26: the target of a split inherits the fence.",file:"osd/class/bucket-index/reservations.ts",find:"shard.endSplit();",replace:"",killedBy:{test,title:"fenced before freeze"}},
{
name:"reservations/commits-twice",invariant:"G26: a version never replaces itself.",file:"osd/class/bucket-index/reservations.ts",find:"firstStripeId(stored.data) === firstStripeId(data)",replace:"stored.data === data",killedBy:{test,title:"executed twice"}},
{
name:"reservations/collects-referenced",invariant:"G26: a referenced stripe is kept.",file:"osd/class/bucket-index/reservations.ts",find:"!referenced.has(stripes)",replace:"true",killedBy:{test,title:"only the uncommitted"}},
{
name:"reservations/reads-one-page",invariant:"G26: every version of the key is searched for a reference.",file:"osd/class/bucket-index/reservations.ts",find:"if (cursor === undefined) deferSegments",replace:"deferSegments",killedBy:{test,title:"among many versions"}},
{
name:"reservations/used-before-durable",invariant:"G26: a reservation is durable before its IDs are used.",file:"gateway/store/reservations.ts",find:"await this.#record(batch, wallMs",replace:"void this.#record(batch, wallMs",killedBy:{test,title:"until their reservation is durable"}},
{
name:"reservations/forgets-failed-write",invariant:"G26: a reservation keeps the IDs of failed writes.",file:"gateway/store/reservations.ts",find:"batch.uncommitted.push(number);",replace:"",killedBy:{test,title:"unknown outcome"}},
{
name:"reservations/closed-in-flight",invariant:"G26: a reservation outlasts its writes.",file:"gateway/store/reservations.ts",find:"inFlight > 0 || ",replace:"",killedBy:{test,title:"only the uncommitted"}},
{
name:"reservations/misses-late-write",invariant:"G26: an expired reservation is swept again.",file:"gateway/jobs/reservation-sweep.ts",find:"expiryMs + RETENTION_MS",replace:"expiryMs",killedBy:{test,title:"after the first pass"}},
{
name:"reservations/trusts-reverted-shard",invariant:"G26: the sweep stops while an index PG may have reverted.",file:"gateway/jobs/reservation-sweep.ts",find:"if (client.mayHaveReverted(pool)) return;",replace:"",killedBy:{test,title:"may have reverted"}},
];
