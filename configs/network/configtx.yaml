# The channel of docs/new-network.md, for configtxgen of Fabric 3. Paths start at the folder of this file.

Organizations:
  - &Orderer1
    Name: Orderer1
    ID: Orderer1MSP
    MSPDir: crypto/ordererOrganizations/o1.example.com/msp
    Policies:
      Readers: {Type: Signature, Rule: "OR('Orderer1MSP.member')"}
      Writers: {Type: Signature, Rule: "OR('Orderer1MSP.member')"}
      Admins: {Type: Signature, Rule: "OR('Orderer1MSP.admin')"}
    OrdererEndpoints: ["127.0.0.1:7050"]    # where peers and gateways connect
  - &Orderer2
    Name: Orderer2
    ID: Orderer2MSP
    MSPDir: crypto/ordererOrganizations/o2.example.com/msp
    Policies:
      Readers: {Type: Signature, Rule: "OR('Orderer2MSP.member')"}
      Writers: {Type: Signature, Rule: "OR('Orderer2MSP.member')"}
      Admins: {Type: Signature, Rule: "OR('Orderer2MSP.admin')"}
    OrdererEndpoints: ["127.0.0.2:7050"]
  - &Orderer3
    Name: Orderer3
    ID: Orderer3MSP
    MSPDir: crypto/ordererOrganizations/o3.example.com/msp
    Policies:
      Readers: {Type: Signature, Rule: "OR('Orderer3MSP.member')"}
      Writers: {Type: Signature, Rule: "OR('Orderer3MSP.member')"}
      Admins: {Type: Signature, Rule: "OR('Orderer3MSP.admin')"}
    OrdererEndpoints: ["127.0.0.3:7050"]
  - &Orderer4
    Name: Orderer4
    ID: Orderer4MSP
    MSPDir: crypto/ordererOrganizations/o4.example.com/msp
    Policies:
      Readers: {Type: Signature, Rule: "OR('Orderer4MSP.member')"}
      Writers: {Type: Signature, Rule: "OR('Orderer4MSP.member')"}
      Admins: {Type: Signature, Rule: "OR('Orderer4MSP.admin')"}
    OrdererEndpoints: ["127.0.0.4:7050"]
  - &Org1
    Name: Org1
    ID: Org1MSP
    MSPDir: crypto/peerOrganizations/org1.example.com/msp
    Policies:
      Readers: {Type: Signature, Rule: "OR('Org1MSP.admin', 'Org1MSP.peer', 'Org1MSP.client')"}
      Writers: {Type: Signature, Rule: "OR('Org1MSP.admin', 'Org1MSP.client')"}
      Admins: {Type: Signature, Rule: "OR('Org1MSP.admin')"}
      Endorsement: {Type: Signature, Rule: "OR('Org1MSP.peer')"}

Profiles:
  BFTChannel:
    Capabilities: {V3_0: true}
    Policies: &Policies
      Readers: {Type: ImplicitMeta, Rule: ANY Readers}
      Writers: {Type: ImplicitMeta, Rule: ANY Writers}
      Admins: {Type: ImplicitMeta, Rule: MAJORITY Admins}
    Orderer:
      OrdererType: BFT
      Capabilities: {V2_0: true}
      Organizations: [*Orderer1, *Orderer2, *Orderer3, *Orderer4]
      Policies:
        <<: *Policies
        BlockValidation: {Type: ImplicitMeta, Rule: ANY Writers}    # configtxgen replaces it with 3 of 4
      BatchTimeout: 2s
      BatchSize: {MaxMessageCount: 500, AbsoluteMaxBytes: 10 MB, PreferredMaxBytes: 2 MB}
      ConsenterMapping:    # where the nodes reach each other
        - ID: 1
          Host: 127.0.0.1
          Port: 7050
          MSPID: Orderer1MSP
          Identity: crypto/ordererOrganizations/o1.example.com/orderers/node.o1.example.com/msp/signcerts/node.o1.example.com-cert.pem
          ClientTLSCert: crypto/ordererOrganizations/o1.example.com/orderers/node.o1.example.com/tls/server.crt
          ServerTLSCert: crypto/ordererOrganizations/o1.example.com/orderers/node.o1.example.com/tls/server.crt
        - ID: 2
          Host: 127.0.0.2
          Port: 7050
          MSPID: Orderer2MSP
          Identity: crypto/ordererOrganizations/o2.example.com/orderers/node.o2.example.com/msp/signcerts/node.o2.example.com-cert.pem
          ClientTLSCert: crypto/ordererOrganizations/o2.example.com/orderers/node.o2.example.com/tls/server.crt
          ServerTLSCert: crypto/ordererOrganizations/o2.example.com/orderers/node.o2.example.com/tls/server.crt
        - ID: 3
          Host: 127.0.0.3
          Port: 7050
          MSPID: Orderer3MSP
          Identity: crypto/ordererOrganizations/o3.example.com/orderers/node.o3.example.com/msp/signcerts/node.o3.example.com-cert.pem
          ClientTLSCert: crypto/ordererOrganizations/o3.example.com/orderers/node.o3.example.com/tls/server.crt
          ServerTLSCert: crypto/ordererOrganizations/o3.example.com/orderers/node.o3.example.com/tls/server.crt
        - ID: 4
          Host: 127.0.0.4
          Port: 7050
          MSPID: Orderer4MSP
          Identity: crypto/ordererOrganizations/o4.example.com/orderers/node.o4.example.com/msp/signcerts/node.o4.example.com-cert.pem
          ClientTLSCert: crypto/ordererOrganizations/o4.example.com/orderers/node.o4.example.com/tls/server.crt
          ServerTLSCert: crypto/ordererOrganizations/o4.example.com/orderers/node.o4.example.com/tls/server.crt
    Application:
      Capabilities: {V2_5: true}
      Organizations: [*Org1]
      Policies:
        <<: *Policies
        Endorsement: {Type: ImplicitMeta, Rule: MAJORITY Endorsement}
        LifecycleEndorsement: {Type: ImplicitMeta, Rule: MAJORITY Endorsement}
