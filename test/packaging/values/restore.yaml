# A stopped cluster whose first volume is restored from an earlier backup.
stopped: true
auth: {existingSecret: firemq}
backup: {enabled: true, keep: 2}
restore: {archive: backup.tar.1}
