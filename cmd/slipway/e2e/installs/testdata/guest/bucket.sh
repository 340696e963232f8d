# Provides the bucket that the install page assumes. Its server starts before the coordinator.
export S3_ENDPOINT=http://127.0.0.1:9000 REGION=us-east-1 BUCKET=slipway ACCESS_KEY=key SECRET_KEY=secret
export DEBIAN_FRONTEND=noninteractive
cat >/etc/systemd/system/s3.service <<END
[Unit]
Before=slipway-coordinator.service slipway-agent.service
[Service]
Environment=AWS_ACCESS_KEY_ID=$ACCESS_KEY AWS_SECRET_ACCESS_KEY=$SECRET_KEY
ExecStart=/usr/bin/slipway s3dev --data /srv/s3 --listen 127.0.0.1:9000
ExecStartPost=curl -so /dev/null --retry 300 --retry-delay 1 --retry-connrefused $S3_ENDPOINT
[Install]
WantedBy=slipway-coordinator.service
END
systemctl enable --no-reload s3
