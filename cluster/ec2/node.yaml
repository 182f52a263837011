AWSTemplateFormatVersion: "2010-09-09"
Description: "SFMedIR: one node. Each has a stack of its own, so no change touches two voters."

Parameters:
  Role:
    Type: String
    AllowedValues: [kce, mcs, witness, scs, mo, mu, operator]
  Node:
    Type: String
    AllowedPattern: "[a-z]+-[0-9]+"
    Description: The node's name, which is also the name of its machine
  Zone:
    Type: String
    AllowedValues: [a, b, c]
  DiskGiB:
    Type: Number
    Default: 100
  InstanceType:
    Type: String
    Default: c7i.large
  Image:
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/debian/release/12/latest/amd64

Resources:
  # The machine may read the packages, and read and delete its own join token.
  Permissions:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
        - {Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: sts:AssumeRole}
      Policies:
      - PolicyName: join
        PolicyDocument:
          Version: "2012-10-17"
          Statement:
          - Effect: Allow
            Action: [ssm:GetParameter, ssm:DeleteParameter]
            Resource: !Sub "arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:\
              parameter/sfmedir/join/${Node}"
          - Effect: Allow
            Action: [s3:ListBucket, s3:GetObject]
            Resource:
            - !Sub ["arn:${AWS::Partition}:s3:::${Bucket}", {Bucket: !ImportValue sfmedir-packages}]
            - !Sub
              - "arn:${AWS::Partition}:s3:::${Bucket}/*"
              - {Bucket: !ImportValue sfmedir-packages}
  Profile:
    Type: AWS::IAM::InstanceProfile
    Properties: {Roles: [!Ref Permissions]}

  Machine:
    Type: AWS::EC2::Instance
    # If an update replaces the machine by mistake, keep the old one and its disk.
    DeletionPolicy: Delete
    UpdateReplacePolicy: Retain
    Properties:
      ImageId: !Ref Image
      InstanceType: !Ref InstanceType
      KeyName: sfmedir
      IamInstanceProfile: !Ref Profile
      MetadataOptions: {HttpTokens: required, HttpPutResponseHopLimit: 1}
      SubnetId: {"Fn::ImportValue": !Sub "sfmedir-zone-${Zone}"}
      SecurityGroupIds: [!ImportValue sfmedir-node, {"Fn::ImportValue": !Sub "sfmedir-${Role}"}]
      BlockDeviceMappings:
      - DeviceName: /dev/xvda
        Ebs: {VolumeType: gp3, VolumeSize: !Ref DiskGiB, Encrypted: true}
      Tags: [{Key: Name, Value: !Ref Node}]
      UserData:
        Fn::Base64: !Sub
        - |
          #cloud-config
          hostname: ${Node}
          manage_etc_hosts: localhost
          package_update: true
          packages: [awscli]
          write_files:
          - path: /root/join.sh
            permissions: "0700"
            content: |
              #!/bin/bash
              # Installs the packages and configures the daemon. To run it again, make a new token.
              set -euo pipefail
              export AWS_DEFAULT_REGION=${AWS::Region} DEBIAN_FRONTEND=noninteractive
              role=${Role} token=/sfmedir/join/${Node}
              join=/etc/credstore/sfmedir-$role.join file=/etc/sfmedir/$role.toml example=$role
              if [ $role = operator ]; then
                join=~admin/${Node}.join file=~admin/.config/sfmedir/cli.toml example=cli
                sudo -u admin mkdir -p -m 700 ~admin/.config/sfmedir
              fi

              aws s3 sync --delete --only-show-errors s3://${Bucket} /var/cache/sfmedir
              apt-get install -qq /var/cache/sfmedir/*.deb

              # Write the token before the configuration: the daemon may start when that exists.
              if [ $role != kce ]; then
                until (umask 077 && aws ssm get-parameter --name $token --with-decryption \
                  --query Parameter.Value --output text >$join.new); do sleep 10; done
                mv $join.new $join
                aws ssm delete-parameter --name $token
              fi
              sed '0,/^\[/s/^node = .*/node = "${Node}"/; s/\.example:/.hospital.internal:/
                s#/home/operator/operator-1#/home/admin/${Node}#; s#/home/operator#/home/admin#' \
                /usr/share/doc/sfmedir*/examples/$example.toml >$file

              # The others need keys or a log first, which a person creates once.
              case $role in
                scs | mo | mu) systemctl start --no-block sfmedir-$role ;;
                operator) chown admin: $join $file ;;
              esac
          runcmd: [/root/join.sh]
        - {Bucket: !ImportValue sfmedir-packages}
  Name:
    Type: AWS::Route53::RecordSet
    Properties:
      HostedZoneId: !ImportValue sfmedir-names
      Name: !Sub "${Node}.hospital.internal"
      Type: A
      TTL: "60"
      ResourceRecords: [!GetAtt Machine.PrivateIp]

Outputs:
  Machine: {Value: !Ref Machine}
