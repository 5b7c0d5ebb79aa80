# A stopped cluster whose first volume is restored from its bucket, with a role.
stopped: true
auth: {existingSecret: firemq}
bucket:
  url: s3://acme/mq
  caSecret: store-ca
  role: true
  serviceAccountAnnotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/firemq"}
restore: {url: "s3://acme/mq", takeOver: true, discardOffloaded: true, at: "2027-01-05T09:30:00Z", writer: 0a1b2c3d}
