# A build host in the second account joins its tenant's pool. Its step reads a secret from before
# the restore, and reports to the bucket with temporary credentials.
source /root/aws/lib.sh

boot_agent build-host
systemctl is-active slipway-retire.timer
eventually agent builds .id
create_image
workflow 'image: box, secrets: { WORD: }' <<<'[ "$WORD" = from-before-the-loss ] && echo verified'
run=$(slipway run -f workflow.yaml --tenant shop -o name)
eventually prints 'it +passed +1 ' slipway runs show "$run"
eventually prints "/$run/.*/status.json" aws s3 ls --recursive "s3://$bucket"
