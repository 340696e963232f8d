# Runs in the database's container, and replaces the password $REDISCLI_AUTH by $NEW_PASSWORD. Open connections stay authenticated.
# An earlier run may have replaced it already, so only the login decides. redis-cli exits with 0 after most errors.
answer=$(printf %s "$NEW_PASSWORD" | redis-cli -x config set requirepass 2>&1) || true
if [ "$(REDISCLI_AUTH=$NEW_PASSWORD redis-cli ping 2>&1)" != PONG ]; then
	echo "CONFIG SET requirepass: $answer"
	exit 1
fi
