/** The name, floating address and certificate that clients use. */
import { Pencil, Trash2 } from "lucide";
import { useState } from "preact/hooks";
import { describeHolders } from "../../../admin/view/address-holders.ts";
import type { EndpointStatus, EndpointView } from "../../../admin/view/endpoint-schemas.ts";
import { useApiListing } from "../../client/use-listing.ts";
import { ChangeButton, Checkbox, Copyable, Field, useInput } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Card, Facts, Loaded, Time } from "../../ui/layout.tsx";
import { FormDialog, openDialog } from "../../ui/overlays.tsx";

export function EndpointCard() {
  const query = useApiListing("GET /endpoint", {});
  const gateways = useApiListing("GET /s3/gateways", {});
  const endpoint = query.data?.endpoint;
  const edit = () => openDialog((close) => <EndpointDialog endpoint={endpoint} onClose={close} />);
  const actions = query.data && (
    <>
      <ChangeButton icon={Pencil} onClick={edit}>
        Set endpoint
      </ChangeButton>
      {endpoint && <ChangeButton icon={Trash2} label="Remove endpoint" onClick={confirmRemoval} />}
    </>
  );
  return (
    <Card title="Endpoint" description="One name for S3, the dashboard and NFS." actions={actions}>
      <Loaded query={query}>{() => endpoint && <EndpointFacts {...endpoint} />}</Loaded>
      <Loaded query={gateways}>
        {(rows) => (
          <div class="row">
            <span class="muted">{rows.length > 0 ? "S3 gateways" : "No gateway is running."}</span>
            {rows.map(({ name, url }) => (
              <Copyable key={name} text={url} label={`Copy ${url}`} />
            ))}
          </div>
        )}
      </Loaded>
    </Card>
  );
}

function EndpointFacts(endpoint: EndpointView) {
  const { certificate, certificateFiles: files } = endpoint;
  const validity = certificate && (
    <>
      From {certificate.issuer}, until <Time ms={certificate.expiresMs} />
      {!certificate.coversBuckets && ". Bucket subdomains use the cluster's CA."}
    </>
  );
  const renewal = files ? `From ${files.host}:${files.certFile}` : "Manual";
  return (
    <Facts
      rows={[
        ["S3", endpoint.s3Url],
        ["Dashboard", endpoint.dashboardUrl ?? "Each monitor's own URL"],
        ...(endpoint.address ? [] : [["Floating address", "None"] as const]),
        ...describeHolders(endpoint, "Floating address"),
        ["Proxies", endpoint.proxies.join(", ") || "None"],
        ["Certificate", validity ?? "From the cluster's CA"],
        ["Renewal", certificate ? renewal : "Automatic"],
      ]}
    />
  );
}

function confirmRemoval(): void {
  const remove = () => change("Removed the endpoint.", "DELETE /endpoint", {});
  openDialog((close) => (
    <FormDialog
      title="Remove the endpoint?"
      submitLabel="Remove"
      isDangerous
      onSubmit={remove}
      onClose={close}
    >
      <p>Clients and browsers that use its name or address can no longer connect.</p>
    </FormDialog>
  ));
}

/** `edited` is undefined until the text changes, so that the server keeps or derives the value. */
function useTextField(label: string, hint: string, initial = "") {
  const input = useInput(initial);
  const field = (
    <Field label={label} hint={hint}>
      <input autocapitalize="none" spellcheck={false} {...input} />
    </Field>
  );
  return { field, edited: input.value === initial ? undefined : input.value.trim() };
}

function EndpointDialog({ endpoint, onClose }: EndpointStatus & { onClose: () => void }) {
  const name = useTextField("DNS name", "Such as s3.example.com.", endpoint?.name);
  const address = useTextField(
    "Floating addresses",
    "Optional, such as 10.0.0.100/24. With one for each host, all hosts serve S3.",
    endpoint?.addresses.join(", "),
  );
  const port = useTextField("S3 port", "Optional, such as 443.", endpoint?.port.toString());
  const url = useTextField("Dashboard URL", "Needed only behind a proxy.", endpoint?.dashboardUrl);
  const [hasOwn, setHasOwn] = useState(endpoint?.certificate !== undefined);
  const pem = useInput();
  const body = {
    name: name.edited,
    addresses: address.edited?.split(/[\s,]/).filter(Boolean),
    port: port.edited ? Number(port.edited) : undefined,
    dashboardUrl: url.edited,
    ...(hasOwn && pem.value !== "" && { cert: pem.value, key: pem.value }),
    ...(!hasOwn && endpoint?.certificate && { cert: "" }),
  };
  const save = () => change("Saved the endpoint.", "PATCH /endpoint", body);
  return (
    <FormDialog title="Set endpoint" submitLabel="Save" onSubmit={save} onClose={onClose}>
      {[name, port, address, url].map(({ field }) => field)}
      <p class="muted">
        To change the trusted proxies, run <code>kelp endpoint set --proxy</code>.
      </p>
      <Checkbox label="Use my own certificate" checked={hasOwn} onChange={setHasOwn} />
      {hasOwn && (
        <Field label="New chain and private key" hint="Paste both in PEM format.">
          <textarea rows={4} spellcheck={false} required={!endpoint?.certificate} {...pem} />
        </Field>
      )}
    </FormDialog>
  );
}
