package api

// BackupSizeHeader has the total size in bytes of the files in the response to POST /api/backup.
const BackupSizeHeader = "FireMQ-Backup-Size"
