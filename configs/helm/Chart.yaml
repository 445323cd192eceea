apiVersion: v2
name: bft-orderer
description: Nodes and standalone frontends of a Byzantine-fault-tolerant ordering service for Hyperledger Fabric
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">= 1.29.0-0"
annotations:
  licenses: Apache-2.0
