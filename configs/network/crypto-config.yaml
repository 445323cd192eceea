# The keys of docs/new-network.md, for Fabric's cryptogen: four organisations with one ordering node each, and one with a peer.
# SANS lists every name and address at which others reach the node.

OrdererOrgs:
  - Name: Orderer1
    Domain: o1.example.com
    EnableNodeOUs: true
    Specs: [{Hostname: node, SANS: [127.0.0.1]}]
  - Name: Orderer2
    Domain: o2.example.com
    EnableNodeOUs: true
    Specs: [{Hostname: node, SANS: [127.0.0.2]}]
  - Name: Orderer3
    Domain: o3.example.com
    EnableNodeOUs: true
    Specs: [{Hostname: node, SANS: [127.0.0.3]}]
  - Name: Orderer4
    Domain: o4.example.com
    EnableNodeOUs: true
    Specs: [{Hostname: node, SANS: [127.0.0.4]}]

PeerOrgs:
  - Name: Org1
    Domain: org1.example.com
    EnableNodeOUs: true
    Specs: [{Hostname: peer0, SANS: [127.0.0.1]}]
    Users: {Count: 1}
