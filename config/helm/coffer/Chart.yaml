apiVersion: v2
name: coffer
description: A replica set of Coffer, a document database under its owner's key in AWS KMS
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
