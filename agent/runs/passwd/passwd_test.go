package passwd

import "testing"

func TestLookupUser(t *testing.T) {
	t.Parallel()
	const passwd = "root:x:0:0:root:/root:/bin/sh\n\nbroken\nnode:x:1000:1001::/home/node:/bin/sh\n"
	for user, want := range map[string]string{
		"": "0:0 /root", "node": "1000:1001 /home/node", "1000": "1000:1001 /home/node",
		"node:staff": "1000:50 /home/node", "node:7": "1000:7 /home/node", "4242": "4242 /", "unknown": "unknown /",
	} {
		if owner, home := lookupUser(user, passwd, "staff:x:50:\n"); owner+" "+home != want {
			t.Errorf("USER %q is %s %s, want %s", user, owner, home, want)
		}
	}
}
