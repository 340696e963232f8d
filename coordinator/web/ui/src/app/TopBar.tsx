import { BookOpen, Keyboard, KeyRound, LogOut, MenuIcon, Plus, Settings } from "lucide-react";
import { lazy, Suspense, useId, useState } from "react";
import { Link, useLocation } from "wouter";
import { SessionService } from "@proto/signin_pb";
import { callUnaryMethod } from "@connectrpc/connect-query";
import { report } from "@/api/action";
import { transport } from "@/api/client";
import { Button } from "@/components/Button";
import { Dialog, FormDialog, useDialog } from "@/components/Dialog";
import { Facts } from "@/components/Layout";
import { Menu, MenuChoice, MenuItem, MenuLabel, MenuSeparator } from "@/components/Menu";
import { Search } from "@/features/search/Search";
import { actorName } from "@/lib/format";
import { useNarrow, useShortcut } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { navigation } from "./routes";
import { useSession } from "./session";
import { applyTheme, storedTheme, type Theme } from "./theme";

// Without its script, the page works and lacks only the count.
const ApprovalCount = lazy(() => import("./ApprovalCount").catch(() => ({ default: () => null })));

export function TopBar() {
  const [path, navigate] = useLocation();
  const { tenants } = useSession();
  const narrow = useNarrow();
  const countId = useId();
  const approvals = tenants.length > 0 && (
    <Suspense>
      <ApprovalCount id={countId} />
    </Suspense>
  );
  const root = path.split("/", 2).join("/");
  const items = navigation.map(({ title, pages, also = [] }) => ({
    title,
    href: pages[0].href,
    current: pages.some(({ href }) => href === root) || also.includes(root),
  }));
  return (
    <header className="top-bar">
      <Link href="/" className="brand" aria-label="Slipway">
        <img src="/favicon.svg" alt="" width={24} height={24} />
        <span>Slipway</span>
      </Link>
      <nav aria-label="Main">
        {narrow ? (
          <Menu
            align="start"
            trigger={
              <Button variant="quiet" icon={MenuIcon} aria-describedby={countId}>
                Menu{approvals}
              </Button>
            }
          >
            <MenuChoice
              label="Go to"
              value={items.find(({ current }) => current)?.href}
              options={items.map(({ href, title }) => [href, title])}
              onChange={(href) => navigate(href)}
            />
          </Menu>
        ) : (
          items.map(({ href, title, current }) => (
            <Link
              key={href}
              href={href}
              aria-current={current ? "page" : undefined}
              aria-describedby={href === "/approvals" ? countId : undefined}
            >
              {title}
              {href === "/approvals" && approvals}
            </Link>
          ))
        )}
      </nav>
      <Search />
      <UserMenu />
    </header>
  );
}

const themes: [Theme, string][] = [
  ["system", "System"],
  ["light", "Light"],
  ["dark", "Dark"],
];

const shortcuts: [string, string][] = [
  ["Search runs and services", "s"],
  ["Next step", "j"],
  ["Previous step", "k"],
  ["Next failed step", "f"],
  ["Search the log", "/"],
  ["Show timestamps", "t"],
  ["Wrap lines", "w"],
  ["Fill the window with the log", "e"],
  ["Show this list", "?"],
];

async function signOut() {
  await callUnaryMethod(transport, SessionService.method.signOut, {});
  location.assign("/signin");
}

function UserMenu() {
  const [path, navigate] = useLocation();
  const [, section, tenant] = path.split("/");
  const session = useSession();
  const [theme, setTheme] = useState(storedTheme);
  const [dialog, open, close] = useDialog();
  const name = session.user?.displayName || actorName(session.actor);
  const confirmSignOut = () =>
    open(
      <FormDialog
        title="Sign out?"
        description="You are a guest. To sign in again, you need a link from a cluster administrator."
        submit="Sign out"
        danger
        onSubmit={signOut}
        onClose={close}
      />,
    );
  const showShortcuts = () =>
    open(
      <Dialog title="Keyboard shortcuts" description="The keys for steps and logs work on the page of a run." onClose={close}>
        <Facts rows={shortcuts.map(([action, key]) => [action, <kbd>{key}</kbd>])} />
      </Dialog>,
    );
  useShortcut("?", showShortcuts);
  const chooseTheme = (next: Theme) => {
    applyTheme(next);
    setTheme(next);
  };
  return (
    <>
      <Menu
        trigger={
          <button type="button" className="avatar" aria-label={`Account of ${name}`}>
            {Array.from(name)[0]?.toUpperCase()}
          </button>
        }
      >
        <MenuLabel>Signed in as {actorName(session.actor)}</MenuLabel>
        {session.tenants.length > 0 && (
          <MenuChoice
            label="Your tenants"
            value={section === "tenants" ? tenant : undefined}
            options={session.tenants.map((each) => [each.tenant, each.tenant])}
            onChange={(chosen) => navigate(paths.tenant(chosen))}
          />
        )}
        {(session.canCreateTenant || session.clusterRole === "admin") && (
          <MenuItem icon={Plus} onSelect={() => navigate("/new-tenant")}>
            New tenant
          </MenuItem>
        )}
        <MenuSeparator />
        <MenuItem icon={KeyRound} onSelect={() => navigate("/account")}>
          Account and tokens
        </MenuItem>
        {session.clusterRole === "admin" && (
          <MenuItem icon={Settings} onSelect={() => navigate("/admin")}>
            Cluster settings
          </MenuItem>
        )}
        <MenuItem icon={BookOpen} onSelect={() => navigate(paths.manual())}>
          Manual
        </MenuItem>
        <MenuItem icon={Keyboard} onSelect={showShortcuts}>
          Keyboard shortcuts
        </MenuItem>
        <MenuSeparator />
        <MenuChoice label="Theme" value={theme} options={themes} onChange={chooseTheme} />
        <MenuSeparator />
        <MenuItem icon={LogOut} onSelect={session.user?.guestOf ? confirmSignOut : () => void report(signOut())}>
          Sign out
        </MenuItem>
      </Menu>
      {dialog}
    </>
  );
}
