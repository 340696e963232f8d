#!/bin/sh
# A purge takes the configuration away, and never the state: on the host of a lone
# coordinator this is the only copy, with the key of its authority in it.
set -e
if [ "$1" = purge ]; then
	rm -rf --one-file-system /etc/slipway
	if [ -d /var/lib/slipway ]; then
		echo "slipway: /var/lib/slipway stays, with the state of this host: delete it when you no longer need it"
	fi
fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
