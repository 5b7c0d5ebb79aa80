# A stopped cluster whose first volume is restored from an earlier backup.
replicas: 0
auth: {existingSecret: firemq}
backup: {enabled: true, keep: 2}
restore: {archive: backup.tar.1}
