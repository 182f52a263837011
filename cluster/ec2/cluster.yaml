AWSTemplateFormatVersion: "2010-09-09"
Description: "SFMedIR: what all nodes share: network, firewall, names and packages."

Parameters:
  HospitalNetwork:
    Type: String
    AllowedPattern: "[0-9.]+/[0-9]+"
    Default: 192.0.2.0/24
    Description: The addresses that may call the page and the gateway, through a VPN of yours

Resources:
  # Three private subnets, one in each availability zone. Machines reach the internet through NAT
  # gateways, for packages of Debian, and nothing reaches them.
  Network:
    Type: AWS::EC2::VPC
    Properties: {CidrBlock: 10.78.0.0/16, EnableDnsSupport: true, EnableDnsHostnames: true}
  SubnetA:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.1.0/24
      AvailabilityZone: !Select [0, !GetAZs ""]
  SubnetB:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.2.0/24
      AvailabilityZone: !Select [1, !GetAZs ""]
  SubnetC:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.3.0/24
      AvailabilityZone: !Select [2, !GetAZs ""]
  RoutesA:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Network}
  RoutesOfSubnetA:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref SubnetA, RouteTableId: !Ref RoutesA}
  RouteOutA:
    Type: AWS::EC2::Route
    Properties:
      RouteTableId: !Ref RoutesA
      DestinationCidrBlock: 0.0.0.0/0
      NatGatewayId: !Ref NatA
  RoutesB:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Network}
  RoutesOfSubnetB:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref SubnetB, RouteTableId: !Ref RoutesB}
  RouteOutB:
    Type: AWS::EC2::Route
    Properties:
      RouteTableId: !Ref RoutesB
      DestinationCidrBlock: 0.0.0.0/0
      NatGatewayId: !Ref NatB
  RoutesC:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Network}
  RoutesOfSubnetC:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref SubnetC, RouteTableId: !Ref RoutesC}
  RouteOutC:
    Type: AWS::EC2::Route
    Properties:
      RouteTableId: !Ref RoutesC
      DestinationCidrBlock: 0.0.0.0/0
      NatGatewayId: !Ref NatC
  # Calls to buckets cost nothing this way, and need no NAT gateway.
  BucketEndpoint:
    Type: AWS::EC2::VPCEndpoint
    Properties:
      VpcId: !Ref Network
      ServiceName: !Sub "com.amazonaws.${AWS::Region}.s3"
      RouteTableIds: [!Ref RoutesA, !Ref RoutesB, !Ref RoutesC]

  # Only the subnets of the NAT gateways can be reached from the internet. They have no machines.
  Internet:
    Type: AWS::EC2::InternetGateway
  InternetAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: {VpcId: !Ref Network, InternetGatewayId: !Ref Internet}
  NatRoutes:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Network}
  NatRouteOut:
    Type: AWS::EC2::Route
    DependsOn: InternetAttachment
    Properties:
      RouteTableId: !Ref NatRoutes
      DestinationCidrBlock: 0.0.0.0/0
      GatewayId: !Ref Internet
  NatSubnetA:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.0.0/28
      AvailabilityZone: !Select [0, !GetAZs ""]
  RoutesOfNatA:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref NatSubnetA, RouteTableId: !Ref NatRoutes}
  NatAddressA:
    Type: AWS::EC2::EIP
    DependsOn: InternetAttachment
    Properties: {Domain: vpc}
  NatA:
    Type: AWS::EC2::NatGateway
    Properties: {SubnetId: !Ref NatSubnetA, AllocationId: !GetAtt NatAddressA.AllocationId}
  NatSubnetB:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.0.16/28
      AvailabilityZone: !Select [1, !GetAZs ""]
  RoutesOfNatB:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref NatSubnetB, RouteTableId: !Ref NatRoutes}
  NatAddressB:
    Type: AWS::EC2::EIP
    DependsOn: InternetAttachment
    Properties: {Domain: vpc}
  NatB:
    Type: AWS::EC2::NatGateway
    Properties: {SubnetId: !Ref NatSubnetB, AllocationId: !GetAtt NatAddressB.AllocationId}
  NatSubnetC:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.78.0.32/28
      AvailabilityZone: !Select [2, !GetAZs ""]
  RoutesOfNatC:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: {SubnetId: !Ref NatSubnetC, RouteTableId: !Ref NatRoutes}
  NatAddressC:
    Type: AWS::EC2::EIP
    DependsOn: InternetAttachment
    Properties: {Domain: vpc}
  NatC:
    Type: AWS::EC2::NatGateway
    Properties: {SubnetId: !Ref NatSubnetC, AllocationId: !GetAtt NatAddressC.AllocationId}

  # Administrators reach port 22 through this endpoint, which checks their AWS identity.
  Administrators:
    Type: AWS::EC2::SecurityGroup
    Properties: {GroupDescription: Endpoint for administrators, VpcId: !Ref Network}
  AdministratorsEndpoint:
    Type: AWS::EC2::InstanceConnectEndpoint
    Properties: {SubnetId: !Ref SubnetA, SecurityGroupIds: [!Ref Administrators]}

  # Each machine has two security groups: this one and that of its role.
  Node:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: All nodes
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 22, ToPort: 22, SourceSecurityGroupId: !Ref Administrators}
      - {IpProtocol: tcp, FromPort: 9464, ToPort: 9464, SourceSecurityGroupId: !Ref Operator}
  Operator:
    Type: AWS::EC2::SecurityGroup
    Properties: {GroupDescription: Operators, VpcId: !Ref Network}
  KeyControl:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Key control entity
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7400, ToPort: 7400, SourceSecurityGroupId: !Ref Node}
  ImageOwner:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Image owners
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7403, ToPort: 7403, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7403, ToPort: 7403, SourceSecurityGroupId: !Ref WebServer}
      - {IpProtocol: tcp, FromPort: 7403, ToPort: 7403, SourceSecurityGroupId: !Ref Gateway}
      - {IpProtocol: tcp, FromPort: 7408, ToPort: 7408, SourceSecurityGroupId: !Ref Operator}
  ImageUser:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Image users
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7404, ToPort: 7404, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7404, ToPort: 7404, SourceSecurityGroupId: !Ref WebServer}
      - {IpProtocol: tcp, FromPort: 7404, ToPort: 7404, SourceSecurityGroupId: !Ref Gateway}
  Master:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Masters
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7410, ToPort: 7410, SourceSecurityGroupId: !Ref ImageOwner}
      - {IpProtocol: tcp, FromPort: 7410, ToPort: 7410, SourceSecurityGroupId: !Ref ImageUser}
      - {IpProtocol: tcp, FromPort: 7410, ToPort: 7410, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7410, ToPort: 7410, SourceSecurityGroupId: !Ref Witness}
  # A group cannot name itself.
  MasterToMaster:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !Ref Master
      IpProtocol: tcp
      FromPort: 7410
      ToPort: 7410
      SourceSecurityGroupId: !Ref Master
  Witness:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Witness
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7410, ToPort: 7410, SourceSecurityGroupId: !Ref Operator}
  MasterToWitness:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !Ref Witness
      IpProtocol: tcp
      FromPort: 7410
      ToPort: 7410
      SourceSecurityGroupId: !Ref Master
  Slave:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Slaves
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7431, ToPort: 7431, SourceSecurityGroupId: !Ref Master}
      - {IpProtocol: tcp, FromPort: 7431, ToPort: 7431, SourceSecurityGroupId: !Ref Operator}
  WebServer:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Web servers
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7406, ToPort: 7406, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7480, ToPort: 7480, CidrIp: !Ref HospitalNetwork}
  Gateway:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: DICOM gateways
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7405, ToPort: 7405, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7405, ToPort: 7405, SourceSecurityGroupId: !Ref WebServer}
      - {IpProtocol: tcp, FromPort: 2575, ToPort: 2575, CidrIp: !Ref HospitalNetwork}
      - {IpProtocol: tcp, FromPort: 2576, ToPort: 2576, CidrIp: !Ref HospitalNetwork}
      - {IpProtocol: tcp, FromPort: 2762, ToPort: 2762, CidrIp: !Ref HospitalNetwork}
      - {IpProtocol: tcp, FromPort: 11112, ToPort: 11112, CidrIp: !Ref HospitalNetwork}
  Coordinator:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Coordinator
      VpcId: !Ref Network
      SecurityGroupIngress:
      - {IpProtocol: tcp, FromPort: 7407, ToPort: 7407, SourceSecurityGroupId: !Ref Operator}
      - {IpProtocol: tcp, FromPort: 7407, ToPort: 7407, SourceSecurityGroupId: !Ref ImageOwner}

  # mcs-1.hospital.internal and so on.
  Names:
    Type: AWS::Route53::HostedZone
    Properties:
      Name: hospital.internal
      VPCs: [{VPCId: !Ref Network, VPCRegion: !Ref AWS::Region}]

  # The Debian packages of all nodes.
  Packages:
    Type: AWS::S3::Bucket

  # Daily snapshots of the volumes. Erased bytes stay in them for 14 days.
  SnapshotPermissions:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
        - {Effect: Allow, Principal: {Service: dlm.amazonaws.com}, Action: sts:AssumeRole}
      ManagedPolicyArns:
      - !Sub "arn:${AWS::Partition}:iam::aws:policy/service-role/AWSDataLifecycleManagerServiceRole"
  Snapshots:
    Type: AWS::DLM::LifecyclePolicy
    Properties:
      Description: SFMedIR
      State: ENABLED
      ExecutionRoleArn: !GetAtt SnapshotPermissions.Arn
      PolicyDetails:
        ResourceTypes: [VOLUME]
        TargetTags: [{Key: sfmedir-snapshots, Value: daily}]
        Schedules:
        - Name: daily
          CopyTags: true
          CreateRule: {Interval: 24, IntervalUnit: HOURS}
          RetainRule: {Interval: 14, IntervalUnit: DAYS}

# node.yaml finds these by their names.
Outputs:
  SubnetA: {Value: !Ref SubnetA, Export: {Name: sfmedir-zone-a}}
  SubnetB: {Value: !Ref SubnetB, Export: {Name: sfmedir-zone-b}}
  SubnetC: {Value: !Ref SubnetC, Export: {Name: sfmedir-zone-c}}
  ZoneA: {Value: !Select [0, !GetAZs ""], Export: {Name: sfmedir-place-a}}
  ZoneB: {Value: !Select [1, !GetAZs ""], Export: {Name: sfmedir-place-b}}
  ZoneC: {Value: !Select [2, !GetAZs ""], Export: {Name: sfmedir-place-c}}
  Node: {Value: !Ref Node, Export: {Name: sfmedir-node}}
  Operator: {Value: !Ref Operator, Export: {Name: sfmedir-operator}}
  KeyControl: {Value: !Ref KeyControl, Export: {Name: sfmedir-kce}}
  ImageOwner: {Value: !Ref ImageOwner, Export: {Name: sfmedir-mo}}
  ImageUser: {Value: !Ref ImageUser, Export: {Name: sfmedir-mu}}
  Master: {Value: !Ref Master, Export: {Name: sfmedir-mcs}}
  Witness: {Value: !Ref Witness, Export: {Name: sfmedir-witness}}
  Slave: {Value: !Ref Slave, Export: {Name: sfmedir-scs}}
  WebServer: {Value: !Ref WebServer, Export: {Name: sfmedir-web}}
  Gateway: {Value: !Ref Gateway, Export: {Name: sfmedir-gateway}}
  Coordinator: {Value: !Ref Coordinator, Export: {Name: sfmedir-coordinator}}
  Names: {Value: !Ref Names, Export: {Name: sfmedir-names}}
  Packages: {Value: !Ref Packages, Export: {Name: sfmedir-packages}}
