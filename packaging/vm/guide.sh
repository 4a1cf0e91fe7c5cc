# shellcheck shell=bash
# Extracts the examples from the administrator's handbook and types them in terminals of the
# machines. Sourced by test.sh.
#
# An example is a block of the kind `console` or `sh`. Its name is PAGE#HEADING, with /2, /3…
# for further examples below the same heading. The prompt says where a command runs: `head1#` on
# that machine, `$` on $CLIENT, and `#` or none on the machine that the caller names.

GUIDE=docs/src/admin
# All examples of these pages must run, and of other pages those with a root prompt. `make test`
# runs the rest (tests/tests/e2e/docs), and compares the output of commands with the prompt `$`.
COMPLETE_PAGES='install.md cluster.md upgrade.md backup.md certificates.md'
PASSWORD=correct-horse-12
COMMAND_SECONDS=1800
# Output of the last command.
OUTPUT=$STATE/output
# Answer to the question whether a purge deletes the data.
DELETE_DATA=no
# Values for the placeholders in the examples.
declare -A placeholders=()
# Join tokens that were printed and not yet used.
join_tokens=()

# Prints one line per command: EXAMPLE PROMPT COMMAND
example_commands() {
    (cd "$GUIDE" && awk '
        FNR == 1 { kind = "" }
        /^ *```/ {
            kind = kind == "" ? substr($1, 4) "." : ""
            if (kind ~ /^(console|sh)\./) name = FILENAME "#" heading (count++ ? "/" count : "")
            next
        }
        kind == "" && /^#+ / {
            heading = tolower(substr($0, length($1) + 2))
            gsub(/[^a-z0-9 -]/, "", heading)
            gsub(/ /, "-", heading)
            count = 0
        }
        kind ~ /^(console|sh)\./ { while (sub(/\\$/, "") && (getline rest) > 0) $0 = $0 rest }
        kind == "console." && /^ *(\$|[a-z0-9]*#) / { print name, $0 }
        kind == "sh." && NF { print name, "-", $0 }' ./*.md | cut -c3-)
}

# Prints the names of the examples that must run, and have not.
examples_not_run() {
    example_commands | awk -v pages=" $COMPLETE_PAGES " '
        { split($1, name, "#") }
        $2 ~ /#$/ || index(pages, " " name[1] " ") { print $1 }' |
        sort --unique | comm -23 - <(sort --unique "$STATE/examples-run")
}

# Prints a reply whenever $OUTPUT ends with a question.
answer_questions() {
    local text answered=
    while sleep 0.3; do
        text=$(<"$OUTPUT")
        [ "$text" != "$answered" ] || continue
        case $text in
            *'[y/N] ' | *'[Y/n] ') echo y ;;
            *'[yes/no] ') echo "$DELETE_DATA" ;;
            *'User [admin]: ') echo ;;
            *'Password: ') cat "$STATE/password" ;;
            *'New password: ' | *'New password again: ') echo "$PASSWORD" | tee "$STATE/password" ;;
            # systemd-cgtop runs until it gets this key.
            *'Control Group '*) echo q ;;
            *) continue ;;
        esac
        answered=$text
    done
}

# Notes the values in $OUTPUT that a reader would copy to later commands.
note_values() {
    local text
    text=$(tr -d '\r' <"$OUTPUT")
    if [[ $text =~ one-time\ password\ +([a-z0-9-]+)\ +\(shown ]]; then
        echo "${BASH_REMATCH[1]}" >"$STATE/password"
    fi
    if [[ $text =~ (CA\ sha256|SHA-256)\ +([0-9a-f]{64}) ]]; then
        echo "${BASH_REMATCH[2]}" >"$STATE/ca"
    fi
    if [[ $text =~ GOJ1-[[:alnum:]] ]]; then
        mapfile -t join_tokens < <(grep --only-matching 'GOJ1-[[:graph:]]*' <<<"$text")
    fi
}

# Types the command $2 on machine $1, with its placeholders replaced. Exits if it fails.
type_command() {
    local host=$1 command=$2 placeholder input typist status=0
    placeholders[9f2c…]=$(<"$STATE/ca")
    if [[ $command == *GOJ1-…* ]]; then
        placeholders[GOJ1-…]=${join_tokens[0]:?no command has printed a join token}
        join_tokens=("${join_tokens[@]:1}")
    fi
    for placeholder in "${!placeholders[@]}"; do
        command=${command//"$placeholder"/"${placeholders[$placeholder]}"}
    done
    : >"$OUTPUT"
    exec {input}< <(answer_questions)
    typist=$!
    TERM=dumb timeout --foreground "$COMMAND_SECONDS" "$MACHINE" tty "$host" \
        "stty rows 200 columns 120; export SYSTEMD_PAGER=; $command" \
        <&"$input" &>"$OUTPUT" || status=$?
    kill "$typist" 2>/dev/null || true
    exec {input}<&-
    { echo "$host# $command"; tr -d '\r' <"$OUTPUT"; } >>"$STATE/transcript"
    expect "$host# $2" 0 "$status"
    [ "$status" = 0 ] || { tail -n 20 "$OUTPUT" >&2; exit 1; }
    note_values
}

# Prints the commands of the example $1: PROMPT COMMAND
commands_of() {
    example_commands | awk -v name="$1" '$1 == name { sub(/^[^ ]+ +/, ""); print }'
}

# Runs the example $1. Commands whose prompt is `#` run on machine $2.
run_example() {
    local commands line prompt command
    mapfile -t commands < <(commands_of "$1")
    [ "${#commands[@]}" -gt 0 ] || fail "$GUIDE has no example $1"
    echo "         $1"
    for line in "${commands[@]}"; do
        read -r prompt command <<<"$line"
        case $prompt in
            '$') type_command "$CLIENT" "$command" ;;
            '#' | -) type_command "${2:?$1 needs a machine}" "$command" ;;
            *) type_command "${prompt%#}" "$command" ;;
        esac
    done
    [ "$GUIDE" != docs/src/admin ] || echo "$1" >>"$STATE/examples-run"
}

# Prints the first block of TOML below the heading $2 of page $1.
toml_example() {
    awk -v heading="## $2" '$0 == heading { found = 1 }
        inside && /^```/ { exit }
        inside { print }
        found && /^```toml/ { inside = 1 }' "$GUIDE/$1"
}
