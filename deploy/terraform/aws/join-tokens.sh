# Follows leader.sh. For each pool below $path/pools, it creates the pool and keeps a valid join
# token in the pool's parameter. A token's note names the parameter version that holds it, so a
# token that was revoked, used up, overwritten or expired by a restore is replaced too.
lifetime_hours=168
uses=1000

slipway agent token ls -o json >"$work/tokens"

# ensure_pool POOL TENANT creates a missing pool. It fails for a pool of another owner.
ensure_pool() {
  local owner
  owner=$(jq -r --arg pool "$1" '.pools[]? | select(.name == $pool) | "tenant=\(.tenant // "")"' "$work/pools")
  if [ -z "$owner" ] && [ -z "$2" ]; then
    slipway pool create "$1" --shared
  elif [ -z "$owner" ]; then
    slipway pool create "$1" --tenant "$2"
  elif [ "$owner" != "tenant=$2" ]; then
    echo "pool $1 has $owner in Slipway and tenant=$2 in Terraform; correct the module's input tenant, or use another name" >&2
    return 1
  fi
}

# version NAME prints a parameter's version, or 0 if it does not exist.
version() {
  local found
  if [[ $1 == "$path"/* ]]; then
    found=$(parameter "$1" Version)
  else
    found=$(aws ssm get-parameters --names "$1" --output json | jq -j '.Parameters[].Version') || return
  fi
  echo "${found:-0}"
}

# is_fresh POOL NOTE succeeds if that token has half of its lifetime and a tenth of its uses left.
is_fresh() {
  jq -e --arg pool "$1" --arg note "$2" --argjson seconds $((lifetime_hours * 1800)) --argjson uses $((uses / 10)) '
    def seconds_left: (.expires_at[:19] + "Z" | fromdate) - now;
    any(.join_tokens[]?; .pool == $pool and .note == $note and (.expired | not) and .left >= $uses and seconds_left > $seconds)
  ' "$work/tokens" >/dev/null
}

# ensure_token POOL PARAMETER. The previous token stays valid for a host that has just read it.
ensure_token() {
  local current
  current=$(version "$2") || return
  if is_fresh "$1" "$2:$current"; then
    return
  fi
  slipway agent token create --pool "$1" --uses $uses --ttl ${lifetime_hours}h --message "$2:$((current + 1))" -o json >"$work/created" || return
  jq -j .secret "$work/created" >"$work/token" || return
  if ! put_secret "$2" "$work/token" --overwrite; then
    slipway agent token revoke "$(jq -r .join_token.id "$work/created")"
    return 1
  fi
  echo "stored a new join token of pool $1 in $2"
}

# ensure_scaling POOL FLAGS applies the flags once for each change, because the command also ends
# the group's backoff. The applied flags are kept in SSM, where the next leader finds them.
ensure_scaling() {
  local flags
  if [ -z "$2" ] || [ "$2" = "$(parameter "$path/scaled/$1" Value)" ]; then
    return 0
  fi
  mapfile -t flags <<<"$2"
  slipway pool scale "$1" "${flags[@]}" || return
  printf %s "$2" >"$work/flags"
  put_secret "$path/scaled/$1" "$work/flags" --overwrite
}

# One pool's failure must not leave the others without a token.
status=0
for name in $(jq -r --arg pools "$path/pools/" '.Parameters[].Name | select(startswith($pools))' "$work/parameters"); do
  pool=${name##*/}
  tenant=$(parameter "$name" Value | jq -r '.tenant // ""')
  token_parameter=$(parameter "$name" Value | jq -r .token_parameter)
  scale=$(parameter "$name" Value | jq -r '.scale[]?')
  ensure_pool "$pool" "$tenant" && ensure_token "$pool" "$token_parameter" && ensure_scaling "$pool" "$scale" || status=1
done
exit $status
