#!/bin/sh
# Shows a sign-in link above the login prompts until the set-up has created a user. The link is a secret, so it goes
# to no log. It expires after ten minutes, and is replaced after five.
set -u
issue=/run/stead-welcome.issue
round=0
while :; do
    if ! users=$(stead user list --json); then
        sleep 5
        continue
    fi
    case $users in *'"name"'*) break ;; esac
    if [ $((round % 30)) = 0 ]; then
        link=$(stead console) || { sleep 5; continue; }
        printf 'To set up Stead, open this link in a browser. It works once.\n\n  %s\n\n' "$link" >$issue
        agetty --reload
    fi
    round=$((round + 1))
    sleep 10
done
rm -f $issue
agetty --reload
# A cluster that later has no user must not offer a link again.
install -d /etc/stead
: >/etc/stead/welcomed
