import { useQuery } from "@connectrpc/connect-query";
import { Globe, Plus } from "lucide-react";
import { DomainService } from "@proto/selfservice_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";

export function Domains({ tenant }: { tenant: string }) {
  const admin = useSession().clusterRole === "admin";
  const [dialog, open, close] = useDialog();
  const reserved = useQuery(DomainService.method.listDomains, { tenant }, live);
  return (
    <Card
      title="Domains"
      lead="Only this tenant’s services can use a reserved domain, or a name below it, as a public host name."
      actions={
        admin && (
          <Button icon={Plus} onClick={() => open(<ReserveDialog tenant={tenant} onClose={close} />)}>
            Reserve domain
          </Button>
        )
      }
    >
      <Loaded query={reserved}>
        {({ domains }) =>
          domains.length === 0 ? (
            <Empty icon={Globe} title="No reserved domains">
              <p>A cluster administrator can reserve one.</p>
            </Empty>
          ) : (
            <Table
              rows={domains}
              rowKey={({ domain }) => domain}
              columns={[
                { title: "Domain", cell: ({ domain }) => <strong>{domain}</strong> },
                admin && {
                  cell: ({ domain }) => (
                    <div className="actions">
                      <RemoveButton
                        verb="Release"
                        name={domain}
                        consequence="Other tenants can then claim names in this domain."
                        change={{ case: "releaseDomain", value: { domain } }}
                        onConfirm={() => act(DomainService.method.releaseDomain, { domain })}
                      />
                    </div>
                  ),
                },
              ]}
            />
          )
        }
      </Loaded>
      {dialog}
    </Card>
  );
}

function ReserveDialog({ tenant, onClose }: { tenant: string; onClose: () => void }) {
  const reserve = (values: Values) => act(DomainService.method.reserveDomain, { tenant, domain: values("domain"), createOnly: true });
  return (
    <FormDialog
      title={`Reserve a domain for ${tenant}`}
      description="Other tenants’ services lose their host names in this domain immediately."
      submit="Reserve"
      onSubmit={reserve}
      onClose={onClose}
    >
      <Input name="domain" label="Domain" placeholder="shop.example.com" required />
    </FormDialog>
  );
}
