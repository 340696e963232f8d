# Installs ${name} and a timer that runs it.
base64 -d <<<'${script}' | gunzip >/usr/local/sbin/${name}
chmod 755 /usr/local/sbin/${name}
cat >/etc/systemd/system/${name}.service <<UNIT
[Service]
Type=oneshot
Environment=AWS_DEFAULT_REGION=$AWS_DEFAULT_REGION
ExecStart=/usr/local/sbin/${name} ${arguments}
TimeoutStartSec=${timeout}
UNIT
cat >/etc/systemd/system/${name}.timer <<UNIT
[Timer]
OnActiveSec=${min(seconds, 300)}
OnUnitInactiveSec=${seconds}
AccuracySec=1
[Install]
WantedBy=timers.target
UNIT
systemctl enable --now ${name}.timer
