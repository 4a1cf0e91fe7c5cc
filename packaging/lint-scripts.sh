#!/usr/bin/env bash
# Lints what is not Rust: all Python with ruff, and the files that unlinted.txt does not list with
# ShellCheck, ESLint and, unless they are tests, mypy. Also the playbook and the workflows.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source packaging/env.sh

shell=() javascript=() python=()
files=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard |
    grep --invert-match --line-regexp --fixed-strings --file packaging/unlinted.txt)
while read -r file; do
    [ -f "$file" ] || continue
    case $file in
        *.sh) shell+=("$file") ;;
        *.js | *.mjs) javascript+=("$file") ;;
        tests/*.py | */tests/*.py) ;;
        *.py) python+=("$file") ;;
        *)
            read -r -n 80 first <"$file" || true
            [[ ! $first =~ ^#!.*[/\ ](ba)?sh($|\ ) ]] || shell+=("$file")
            ;;
    esac
done <<<"$files"

status=0
packaging/ruff.sh check || status=1
shellcheck --external-sources --source-path=SCRIPTDIR "${shell[@]}" || status=1
tests/web/node_modules/.bin/eslint --config tests/web/eslint.config.js "${javascript[@]}" || status=1
if [ ${#python[@]} -gt 0 ]; then
    tools=$(tests/clients/support/environments.py tools)
    "$tools/bin/mypy" --strict --follow-imports=silent --ignore-missing-imports \
        --cache-dir "$GODOCKER_CACHE/mypy" "${python[@]}" || status=1
fi
ansible=$(tests/clients/support/environments.py ansible)
PATH=$ansible/bin:$PATH ANSIBLE_HOME=$GODOCKER_CACHE/ansible LC_ALL=C.UTF-8 \
    PYTHONWARNINGS=ignore ansible-lint --offline --strict -q packaging/ansible </dev/null || status=1
packaging/conda.sh actionlint
actionlint=$GODOCKER_CACHE/conda/actionlint/bin/actionlint
[ ! -x "$actionlint" ] || "$actionlint" .github/workflows/*.yml || status=1
exit "$status"
