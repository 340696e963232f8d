import { createContext, use } from "react";
import type { GetCurrentUserResponse } from "@proto/signin_pb";

export const SessionContext = createContext<GetCurrentUserResponse | undefined>(undefined);

/** Returns the signed-in caller. */
export function useSession(): GetCurrentUserResponse {
  const session = use(SessionContext);
  if (!session) throw new Error("useSession was called outside the application shell");
  return session;
}

export const roles = ["viewer", "member", "admin"];

/** Returns what the caller may do in a tenant. It only hides controls: the server decides. */
export function useAccess(tenant: string): { role: string | undefined; operate: boolean; manage: boolean } {
  const role = useSession().tenants.find((entry) => entry.tenant === tenant)?.role;
  return { role, operate: role === "member" || role === "admin", manage: role === "admin" };
}

/** Returns the tenants in which the caller may start runs. */
export function useOperatedTenants(): string[] {
  return useSession().tenants.flatMap(({ tenant, role }) => (role === "viewer" ? [] : tenant));
}
