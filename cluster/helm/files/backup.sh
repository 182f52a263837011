#!/usr/bin/env bash
# Makes a backup each hour, and tries again after five minutes if it fails.
trap exit TERM
while true; do
  pause=3600
  timeout 55m sfmedir admin backup --folder /home/operator/backups --to /etc/sfmedir/backup.pub &
  wait $! || pause=300
  sleep $pause &
  wait $!
done
