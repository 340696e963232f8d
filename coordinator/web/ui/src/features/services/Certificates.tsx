import { useQuery } from "@connectrpc/connect-query";
import { Globe, RotateCw, Upload } from "lucide-react";
import { CertificateService, type PublicName, type TlsCertificate } from "@proto/certificates_pb";
import { act, report } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { TextArea, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { ExactTime } from "@/components/Time";
import { toast } from "@/components/Toasts";
import { sentence, words } from "@/lib/format";
import type { Tone } from "@/lib/states";
import type { SectionProps } from "./section";

const tones: Record<string, Tone> = { valid: "success", expiring: "warning", expired: "danger", failed: "danger" };

export function Certificates({ target, service: { tenant } }: SectionProps) {
  const { environment, service, sandbox = "" } = target;
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const query = useQuery(CertificateService.method.listCertificates, { tenant, environment, service }, { refetchInterval: 5000 });
  return (
    <Card
      title="Public names"
      lead={<WithCode text="`tls: auto` in the service file orders and renews certificates, and redirects HTTP to HTTPS." />}
      actions={
        manage && (
          <Button icon={Upload} onClick={() => open(<UploadDialog tenant={tenant} environment={environment} onClose={close} />)}>
            Upload certificate
          </Button>
        )
      }
    >
      <Loaded query={query}>
        {({ names }) => {
          const rows = names.filter((name) => name.sandbox === sandbox);
          return rows.length === 0 ? (
            <Empty icon={Globe} title="No public names">
              <p>Only a public HTTP service has host names.</p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ name }) => name}
              columns={[
                { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                { title: "Certificate", cell: (name) => (name.externalTls ? "At the load balancer" : <State name={name} />) },
                { title: "Expires", cell: ({ certificate }) => certificate?.notAfter && <ExactTime at={certificate.notAfter} /> },
                { title: "HTTP", cell: ({ redirect, externalTls }) => !externalTls && (redirect ? "Redirected" : "Served") },
                { cell: ({ certificate }) => certificate && <Actions tenant={tenant} certificate={certificate} /> },
              ]}
            />
          );
        }}
      </Loaded>
      {dialog}
    </Card>
  );
}

function State({ name: { certificate, problem } }: { name: PublicName }) {
  const why = problem || certificate?.problem;
  return (
    <>
      <div className="inline">
        <Badge tone={tones[certificate?.state ?? ""]} title={certificate?.issuer}>
          {words(certificate?.state ?? "none")}
        </Badge>
        <span className="muted">{certificate?.source}</span>
      </div>
      {why && (
        <p className="muted">
          <WithCode text={sentence(why)} />
          {certificate?.nextOrder && (
            <>
              {" "}
              Next attempt: <ExactTime at={certificate.nextOrder} />
            </>
          )}
        </p>
      )}
    </>
  );
}

function Actions({ tenant, certificate: { environment, name, source, canRetry } }: { tenant: string; certificate: TlsCertificate }) {
  const { operate, manage } = useAccess(tenant);
  const id = { tenant, environment, name };
  return (
    <div className="actions">
      {operate && canRetry && (
        <Button icon={RotateCw} onClick={() => report(act(CertificateService.method.retryCertificate, id), "Ordering the certificate")}>
          Retry
        </Button>
      )}
      {manage && source === "uploaded" && (
        <RemoveButton
          verb="Delete"
          name={name}
          consequence={`No service in ${environment} can then use this certificate.`}
          change={{ case: "removeCertificate", value: id }}
          onConfirm={() => act(CertificateService.method.removeCertificate, id)}
        />
      )}
    </div>
  );
}

function UploadDialog({ tenant, environment, onClose }: { tenant: string; environment: string; onClose: () => void }) {
  const upload = async (values: Values) => {
    const request = { tenant, environment, certificatePem: values("certificate_pem"), keyPem: values("key_pem") };
    const { warnings } = await act(CertificateService.method.uploadCertificate, request);
    toast(["Uploaded the certificate.", ...warnings.map(sentence)].join(" "));
  };
  return (
    <FormDialog
      title={`Upload a certificate for ${environment}`}
      description="It immediately serves each of the tenant’s host names in this environment that it covers."
      submit="Upload"
      onSubmit={upload}
      onClose={onClose}
    >
      <TextArea name="certificate_pem" label="Certificate chain" hint="PEM: the certificate, then its intermediates." rows={6} required />
      <TextArea name="key_pem" label="Private key" hint="PEM, without a passphrase. It is stored encrypted." rows={6} required />
    </FormDialog>
  );
}
