import { useQuery } from "@connectrpc/connect-query";
import { TriangleAlert } from "lucide-react";
import { Component, lazy, type ReactNode, Suspense, useEffect } from "react";
import { Route, Switch, useLocation } from "wouter";
import { SessionService } from "@proto/signin_pb";
import { refreshEvery } from "@/api/client";
import { Button } from "@/components/Button";
import { Empty, Failure, Loading, NotFound } from "@/components/States";
import { Toasts } from "@/components/Toasts";
import { SignInPage } from "@/features/account/SignInPage";
import { routes } from "./routes";
import { SectionBar } from "./SectionBar";
import { SessionContext } from "./session";
import { TopBar } from "./TopBar";
import "./app.css";

const InvitePage = lazy(() => import("@/features/account/InvitePage"));
const ManualPage = lazy(() => import("@/features/manual/ManualPage"));

export function App() {
  return (
    <Switch>
      <Route path="/signin" component={SignInPage} />
      <Route path="/invite">
        <Suspense>
          <InvitePage />
        </Suspense>
      </Route>
      <Route path="/docs/*?">
        <CrashBoundary>
          <Suspense>
            <ManualPage />
          </Suspense>
        </CrashBoundary>
      </Route>
      <Route component={SignedIn} />
    </Switch>
  );
}

function SignedIn() {
  const [path] = useLocation();
  const page = path.split("/", 3).join("/");
  useEffect(() => {
    scrollTo(0, 0);
  }, [page]);
  const session = useQuery(SessionService.method.getCurrentUser, {}, refreshEvery(60_000));
  if (!session.data) return <main>{session.error ? <Failure error={session.error} retry={session.refetch} /> : <Loading />}</main>;
  return (
    <SessionContext value={session.data}>
      <a className="skip-link" href="#content">
        Skip to content
      </a>
      <TopBar />
      <SectionBar />
      <main id="content" tabIndex={-1}>
        {/* The key starts each run and tenant with fresh state. */}
        <CrashBoundary key={page}>
          <Suspense fallback={<Loading />}>
            <Switch>
              {routes.map(({ path, page: Page }) => (
                <Route key={path} path={path}>
                  <Page />
                </Route>
              ))}
              <Route>
                <NotFound what="Page" />
              </Route>
            </Switch>
          </Suspense>
        </CrashBoundary>
      </main>
      <Toasts />
    </SessionContext>
  );
}

/** Catches rendering errors. The usual one is a script that an upgrade has replaced. */
class CrashBoundary extends Component<{ children: ReactNode }, { crashed: boolean }> {
  override state = { crashed: false };

  static getDerivedStateFromError() {
    return { crashed: true };
  }

  override render() {
    if (!this.state.crashed) return this.props.children;
    return (
      <Empty icon={TriangleAlert} title="This page could not be displayed">
        <p>A part of it failed to load or to run. Check your connection, and reload.</p>
        <Button onClick={() => location.reload()}>Reload</Button>
      </Empty>
    );
  }
}
