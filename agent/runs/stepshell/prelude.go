package stepshell

import (
	"path"
	"slices"
	"strings"
)

// PreludeFor returns Config.Prelude for a script with this shell, which is empty for the default.
// It returns "" for another interpreter, and for options with which the shell does not read the script itself.
func PreludeFor(shell []string) string {
	if len(shell) == 0 {
		return prelude
	}
	if len(shell) > 1 && slices.Contains([]string{"env", "busybox"}, path.Base(shell[0])) {
		shell = shell[1:]
	}
	if !slices.Contains([]string{"sh", "ash", "dash", "bash"}, path.Base(shell[0])) {
		return ""
	}
	for i, arg := range shell[1:] {
		long := len(arg) > 2 && strings.HasPrefix(arg, "--")
		short := len(arg) > 1 && strings.ContainsAny(arg[:1], "-+") && !strings.ContainsAny(arg[1:], "-cnrs")
		optionName := strings.HasSuffix(strings.ToLower(shell[i]), "o")
		if !long && !short && !optionName {
			return ""
		}
	}
	return prelude
}

// prelude makes a shell write its directory and variables to the file $_slipway_state, as parseState reads them.
// It uses only builtins, because the script may change PATH.
//
// The shell saves before exec replaces it, and when it exits. The script's own EXIT trap would replace that one,
// and its traps may clean up first, so an alias puts the saving in front of them. "&& :" keeps $? despite set -e.
// In bash, ERR, DEBUG and RETURN traps must not fire for our function or outside the script,
// and a function cannot reset its caller's ERR trap.
const prelude = `
_slipway_names() {
	while IFS='=' read -r _slipway_name _slipway_rest; do
		_slipway_name=${_slipway_name#export }
		_slipway_name=${_slipway_name#declare -* }
		case $_slipway_name in
		'' | [0-9]* | *[!A-Za-z0-9_]* | _ | _slipway_*) ;;
		*) eval "[ -z \"\${$_slipway_name+set}\" ]" || printf ' %s ' "$_slipway_name" ;;
		esac
	done
}
_slipway_dump() {
	set +aeuvx
	\trap - ERR DEBUG RETURN
	IFS=' '
	read -r _slipway_rest _slipway_rest _slipway_rest _slipway_parent _slipway_rest </proc/self/stat
	[ "$_slipway_parent" = $$ ] && [ -z "$_slipway_saved" ] || return 0
	_slipway_exported=$(export -p | _slipway_names)
	{
		printf 'd%s\0' "$PWD"
		for _slipway_name in $_slipway_exported; do
			eval "printf 'e%s=%s\\0' $_slipway_name \"\$$_slipway_name\""
		done
		for _slipway_name in $(set | _slipway_names); do
			case $_slipway_name in BASH* | FUNCNAME | PIPESTATUS | RANDOM | SRANDOM | SECONDS | EPOCH*TIME | EPOCHSECONDS | LINENO) continue ;; esac
			case $_slipway_builtin$_slipway_exported in *" $_slipway_name "*) continue ;; esac
			if [ -n "$_slipway_bash" ]; then
				printf 'c%s\0' "$(declare -p "$_slipway_name")"
			else
				eval "printf 'v%s=%s\\0' $_slipway_name \"\$$_slipway_name\""
			fi
		done
		printf .
	} >|"$_slipway_state"
}
_slipway_save() {
	set -- $? "$1"
	case $2:$- in EXIT:* | ERR:*e*) (_slipway_dump); _slipway_saved=yes ;; esac
	return "$1"
}
_slipway_trap() {
	{ local - && set +ax; } 2>/dev/null
	[ "${1-}" != -- ] || shift
	case $#:${1-} in
	0:* | *:-?*) \trap "$@"; return ;;
	1:* | *:[0-9] | *:[0-9][0-9]) set -- - "$@" ;;
	esac
	local _slipway_action="$1" _slipway_code="${1#-}" _slipway_signal
	local _slipway_guard='case ${FUNCNAME-}:${BASH_SOURCE-} in _slipway_* | :) ;; *)'
	shift
	for _slipway_signal do
		case $_slipway_bash:$_slipway_signal in
		*:0 | *:EXIT | *:exit) \trap "{ _slipway_save EXIT && :; } 2>/dev/null; $_slipway_code" EXIT ;;
		yes:ERR | yes:DEBUG | yes:RETURN) \trap "$_slipway_guard { _slipway_save $_slipway_signal && :; } 2>/dev/null; $_slipway_code
			esac" "$_slipway_signal" ;;
		:ERR) \trap "{ _slipway_save ERR && :; } 2>/dev/null; $_slipway_code" ERR ;;
		*) \trap -- "$_slipway_action" "$_slipway_signal" ;;
		esac
	done
}
_slipway_bash=${BASH_VERSINFO+yes}
_slipway_builtin=$(set | _slipway_names)
if [ -n "$_slipway_bash" ]; then
	shopt -s expand_aliases
	declare -ft _slipway_trap
fi
_slipway_trap - EXIT
alias trap=_slipway_trap exec='exec $({ _slipway_dump || :; } 2>/dev/null)'
`
