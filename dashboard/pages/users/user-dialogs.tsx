/** The dialogs that create, change and delete users and their keys. */
import { useState } from "preact/hooks";
import type { InputOf } from "../../../admin/api/requests.ts";
import type { KeyView, UserChange, UserView } from "../../../admin/view/schemas.ts";
import { RequestError, ROLE_LABELS, refreshSession, request, session } from "../../client/api.ts";
import { linkTo, route } from "../../client/route.ts";
import { Button, Checkbox, Copyable, Field, useInput } from "../../ui/controls.tsx";
import { useAccessFields } from "../../ui/forms.tsx";
import { Notice } from "../../ui/layout.tsx";
import { Dialog, FormDialog, openDialog, showError, showToast } from "../../ui/overlays.tsx";
import { useQuotaFields } from "../../ui/quota.tsx";

export interface UserProps {
  readonly user: UserView;
  readonly onChange: () => void;
}

export interface UserDialogProps extends UserProps {
  readonly onClose: () => void;
}

export const isSelf = ({ id }: UserView) => id === session.value?.user?.id;
export const isAdminSession = () => session.value?.user?.role === "admin";

/** Users other than admins can manage only their own keys. */
export async function createKey(
  user: UserView,
  limits: InputOf<"POST /account/keys">,
): Promise<void> {
  const creation = isAdminSession()
    ? request("POST /users/:user/keys", { user: user.name, ...limits })
    : request("POST /account/keys", limits);
  showNewKey(user, await creation);
}

export async function changeUser({ user, onChange }: UserProps, change: UserChange): Promise<void> {
  await request("PATCH /users/:user", { user: user.name, ...change });
  onChange();
  if (isSelf(user)) refreshSession().catch(showError);
}

const ROLE_HINTS = {
  user: "Can use its own buckets and those that are shared with it.",
  "read-only": "Can see the cluster and all users, but cannot change anything.",
  admin: "Can manage the cluster and all users, and open every bucket.",
  provisioner: "For Kubernetes or OpenStack. Can manage only its own volumes and file systems.",
};

function useProfileFields(user?: UserView) {
  const displayName = useInput(user?.displayName);
  const email = useInput(user?.email);
  const groups = useInput(user?.groups.join(", "));
  const roleInput = useInput(user?.role ?? "user");
  const role = roleInput.value as UserView["role"];
  const fields = (
    <>
      <Field label="Display name" hint="Optional. Shown as the owner in S3 responses.">
        <input {...displayName} />
      </Field>
      <Field label="Email" hint="Optional. ACL grants can refer to it.">
        <input inputMode="email" {...email} />
      </Field>
      <Field
        label="Groups"
        hint="Optional, separated by commas. Buckets can be shared with a group."
      >
        <input autocapitalize="off" spellcheck={false} {...groups} />
      </Field>
      {user?.oidc && (
        <Notice>
          If the user's OIDC provider maps groups to roles, the next sign-in replaces the groups and
          the role.
        </Notice>
      )}
      <Field label="Role" hint={ROLE_HINTS[role]}>
        <select {...roleInput}>
          {Object.entries(ROLE_LABELS).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      </Field>
    </>
  );
  const profileOf = (name: string) => ({
    displayName: displayName.value.trim() || name,
    email: email.value.trim(),
    groups: groups.value
      .split(",")
      .map((group) => group.trim())
      .filter(Boolean),
    role,
  });
  return { fields, role, profileOf };
}

export function CreateUserDialog({ onClose }: { onClose: () => void }) {
  const input = useInput();
  const name = input.value.trim();
  const { fields, profileOf } = useProfileFields();
  // The consent to reuse the ID of a deleted user applies only to the name that it was given for.
  const [retired, setRetired] = useState<{ name: string; isReused: boolean }>();
  const isRetired = retired?.name === name;
  const submit = async (): Promise<void> => {
    const body = { name, reuseId: isRetired && retired.isReused, ...profileOf(name) };
    try {
      const created = await request("POST /users", body);
      location.assign(linkTo("users", created.name));
      showNewKey(created, created);
    } catch (cause) {
      if (!(cause instanceof RequestError) || cause.code !== "ID_RETIRED") throw cause;
      setRetired({ name, isReused: false });
      const message = `A deleted user was named ${name}. Choose another name, or confirm above.`;
      throw new Error(message, { cause });
    }
  };
  return (
    <FormDialog title="Create a user" submitLabel="Create" onSubmit={submit} onClose={onClose}>
      <Field label="User name" hint="Letters, digits and _.@+=,- only. It cannot be changed later.">
        <input required autocapitalize="off" spellcheck={false} {...input} />
      </Field>
      {fields}
      {isRetired && (
        <Checkbox
          label="Inherit the deleted user's buckets and permissions"
          checked={retired.isReused}
          onChange={(isReused) => setRetired({ name, isReused })}
        />
      )}
    </FormDialog>
  );
}

export function showNewKey(
  { name }: UserView,
  { accessKey, secretKey }: KeyView,
  kind: "access key" | "API key" = "access key",
): void {
  const s3Url = kind === "access key" && session.value?.s3Url;
  openDialog((close) => (
    <Dialog title={`New ${kind} for ${name}`} onClose={close}>
      <Notice tone="warning">Copy the secret key now. The dashboard does not show it again.</Notice>
      {kind === "API key" && (
        <p>
          The sign-in page accepts this pair until it is revoked. Keep it in a password manager.
        </p>
      )}
      <div class="users-secrets">
        <span>Access key</span>
        <Copyable text={accessKey} label="Copy access key" />
        <span>Secret key</span>
        <Copyable text={secretKey} label="Copy secret key" />
        {s3Url && <span>S3 endpoint</span>}
        {s3Url && <Copyable text={s3Url} label="Copy endpoint" />}
        {s3Url && <span>Swift auth URL</span>}
        {s3Url && <Copyable text={`${s3Url}/auth/v1.0`} label="Copy Swift auth URL" />}
      </div>
      <footer class="row end">
        <Button kind="primary" onClick={close}>
          Done
        </Button>
      </footer>
    </Dialog>
  ));
}

function LockoutWarning({ user, effect }: { user: UserView; effect: string }) {
  if (!isSelf(user)) return null;
  return (
    <Notice tone="warning">
      <strong>This is your own account.</strong> {effect} To get access again, you need another
      admin or the <code>kelp user</code> command.
    </Notice>
  );
}

export function EditUserDialog(props: UserDialogProps) {
  const { user, onClose } = props;
  const { fields, role, profileOf } = useProfileFields(user);
  const submit = () => changeUser(props, profileOf(user.name));
  return (
    <FormDialog title={`Edit ${user.name}`} submitLabel="Save" onSubmit={submit} onClose={onClose}>
      {fields}
      {role !== "admin" && <LockoutWarning user={user} effect="You will no longer be an admin." />}
    </FormDialog>
  );
}

export function QuotaDialog(props: UserDialogProps) {
  const { user, onClose } = props;
  const { fields, quota } = useQuotaFields(user.quota);
  const { fields: rateFields, quota: rates } = useQuotaFields(
    { bytesMax: user.rateLimit?.bytesPerSecond, objectsMax: user.rateLimit?.requestsPerSecond },
    "Requests per second",
    "Bytes per second",
  );
  const buckets = useInput(String(user.bucketsMax));
  return (
    <FormDialog
      title={`Quota of ${user.name}`}
      submitLabel="Save"
      canSubmit={quota !== undefined && rates !== undefined}
      onSubmit={() =>
        changeUser(props, {
          quota: { bytesMax: quota?.bytesMax ?? 0, objectsMax: quota?.objectsMax ?? 0 },
          bucketsMax: Number(buckets.value),
          rateLimit: {
            bytesPerSecond: rates?.bytesMax ?? 0,
            requestsPerSecond: rates?.objectsMax ?? 0,
          },
        })
      }
      onClose={onClose}
    >
      <p>Quotas apply to the total of all the user's buckets. Uploads that exceed one fail.</p>
      {fields}
      <Field label="Bucket limit">
        <input type="number" min={0} required {...buckets} />
      </Field>
      <p>Rate limits apply to each gateway. Requests that exceed one are delayed.</p>
      {rateFields}
    </FormDialog>
  );
}

const EXAMPLE_POLICY = {
  Version: "2012-10-17",
  Statement: { Effect: "Allow", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*" },
};

export const indentPolicy = (policy: string) => JSON.stringify(JSON.parse(policy), undefined, 2);

function usePolicyField(saved: string | undefined, hint: string) {
  const input = useInput(saved && indentPolicy(saved));
  const placeholder = JSON.stringify(EXAMPLE_POLICY, undefined, 2);
  const field = (
    <Field label="Policy document" hint={hint}>
      <textarea rows={12} spellcheck={false} placeholder={placeholder} {...input} />
    </Field>
  );
  return { field, policy: input.value.trim() };
}

/** Edits the policy of `accessKey`, or the user's own policy if there is none. */
export function PolicyDialog(props: UserDialogProps & { accessKey?: string }) {
  const { user, accessKey, onChange, onClose } = props;
  const key = user.keys.find((each) => each.accessKey === accessKey);
  const hint = "Save an empty document to remove the policy.";
  const { field, policy } = usePolicyField((key ?? user).policy, hint);
  const submit = async (): Promise<void> => {
    const input = { user: user.name };
    if (policy !== "") await request("PUT /users/:user/policy", { ...input, accessKey, policy });
    else if (accessKey === undefined) await request("DELETE /users/:user/policy", input);
    else await request("DELETE /users/:user/keys/:accessKey/policy", { ...input, accessKey });
    onChange();
  };
  return (
    <FormDialog
      title={`Policy of ${accessKey ?? user.name}`}
      submitLabel="Save"
      isWide
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        With a policy, the {key ? "key" : "user"} can do only what the policy allows, and cannot
        sign in to the dashboard.
      </p>
      {field}
    </FormDialog>
  );
}

export function showKeyPolicy(accessKey: string, policy: string): void {
  openDialog((close) => (
    <Dialog title={`Policy of ${accessKey}`} isWide onClose={close}>
      <pre class="users-policy">{indentPolicy(policy)}</pre>
    </Dialog>
  ));
}

export function ScopedKeyDialog({ user, onChange, onClose }: UserDialogProps) {
  const kind = useInput("bucket");
  const input = useInput();
  const { fields, ...access } = useAccessFields();
  const { field, policy } = usePolicyField(undefined, "The key can do only what this allows.");
  const submit = async (): Promise<void> => {
    const name = input.value.trim();
    const scope = { bucket: name.includes(":") ? name : `${user.tenant}:${name}`, ...access };
    if (kind.value === "all") {
      const input = { user: user.name, readsAllBuckets: true };
      showNewKey(user, await request("POST /users/:user/keys", input));
    } else await createKey(user, kind.value === "bucket" ? { scope } : { policy });
    onChange();
  };
  return (
    <FormDialog
      title={`Add a scoped key to ${user.name}`}
      submitLabel="Add"
      isWide={kind.value === "policy"}
      canSubmit={kind.value !== "policy" || policy !== ""}
      onSubmit={submit}
      onClose={onClose}
    >
      <Field label="Scope">
        <select {...kind}>
          <option value="bucket">One bucket</option>
          <option value="policy">Custom policy</option>
          {isAdminSession() && <option value="all">Read all buckets, for backups</option>}
        </select>
      </Field>
      {kind.value === "bucket" && (
        <>
          <Field label="Bucket name">
            <input required autocapitalize="none" spellcheck={false} {...input} />
          </Field>
          {fields}
        </>
      )}
      {kind.value === "policy" && field}
      {kind.value === "all" && (
        <Notice tone="warning">
          This key can read the objects of every user and tenant. It can write nothing.
        </Notice>
      )}
    </FormDialog>
  );
}

export function SuspendDialog(props: UserDialogProps) {
  const { user, onClose } = props;
  return (
    <FormDialog
      title={`Suspend ${user.name}?`}
      submitLabel="Suspend"
      isDangerous
      onSubmit={() => changeUser(props, { isSuspended: true })}
      onClose={onClose}
    >
      <p>The user's keys and share links stop working until you resume it. No data is deleted.</p>
      <LockoutWarning user={user} effect="You will be signed out." />
    </FormDialog>
  );
}

export function DeleteUserDialog({ user, onChange, onClose }: UserDialogProps) {
  const submit = async (): Promise<void> => {
    await request("DELETE /users/:user", { user: user.name });
    showToast(`Deleted ${user.name}.`);
    if (route.value.item === "") onChange();
    else location.replace(linkTo("users"));
  };
  return (
    <FormDialog
      title={`Delete ${user.name}?`}
      submitLabel="Delete"
      isDangerous
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        The user and its keys are deleted permanently. Its buckets remain and keep using space, so
        delete them first if you no longer need them.
      </p>
      <LockoutWarning user={user} effect="You will be signed out." />
    </FormDialog>
  );
}

export function RevokeKeyDialog(props: UserDialogProps & { accessKey: string }) {
  const { user, accessKey, onChange, onClose } = props;
  const [isStolen, setStolen] = useState(false);
  const isApiKey = user.apiKeys.some((key) => key.accessKey === accessKey);
  const submit = async (): Promise<void> => {
    const input = { user: user.name, accessKey };
    if (isStolen) showReview(await request("POST /users/:user/compromised-keys", input));
    else if (isApiKey) await request("DELETE /users/:user/api-keys/:accessKey", input);
    else if (isAdminSession()) await request("DELETE /users/:user/keys/:accessKey", input);
    else await request("DELETE /account/keys/:accessKey", { accessKey });
    onChange();
  };
  return (
    <FormDialog
      title={isApiKey ? "Revoke this API key?" : "Revoke this key?"}
      submitLabel="Revoke"
      isDangerous
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        {isApiKey ? "Scripts" : "Clients, share links"} and dashboard sessions that use{" "}
        <code class="users-key">{accessKey}</code> stop working. This cannot be undone.
      </p>
      {isAdminSession() && (
        <Checkbox
          label="It was stolen: also revoke the user's temporary URL keys"
          checked={isStolen}
          onChange={setStolen}
        />
      )}
    </FormDialog>
  );
}

function showReview({ review, isComplete }: { review: readonly string[]; isComplete: boolean }) {
  openDialog((close) => (
    <Dialog title="Review what the thief may have changed" isWide onClose={close}>
      {!isComplete && <Notice tone="warning">Some users or buckets could not be checked.</Notice>}
      <ul>
        {review.map((item) => (
          <li key={item}>{item}</li>
        ))}
      </ul>
    </Dialog>
  ));
}
