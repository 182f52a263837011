AWSTemplateFormatVersion: "2010-09-09"
Description: "SFMedIR: one node. Each has a stack of its own, so no change touches two voters."

Parameters:
  Role:
    Type: String
    AllowedValues: [kce, mcs, witness, scs, mo, mu, web, gateway, coordinator, operator]
  Node:
    Type: String
    AllowedPattern: "[a-z]+-[0-9]+"
    Description: The node's name, which is also the name of its machine
  Zone:
    Type: String
    AllowedValues: [a, b, c]
  InstanceType:
    Type: String
    Default: ""
    Description: Empty takes the one for the role
  DiskGiB:
    Type: Number
    Default: 50
  KeptVolume:
    Type: String
    Default: ""
    Description: The volume that an earlier stack of this node has left
  KeptBucket:
    Type: String
    Default: none
    Description: The bucket that an earlier stack of this node has left
  LockDays:
    Type: Number
    Default: 14
    MinValue: 0
    Description: How long a new bucket refuses deletions. Use undo_days, or 0 for no Object Lock
  Image:
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/debian/release/12/latest/amd64

Conditions:
  HasType: !Not [!Equals [!Ref InstanceType, ""]]
  IsHeavy: !Or [!Equals [!Ref Role, mcs], !Equals [!Ref Role, mo], !Equals [!Ref Role, mu]]
  IsSlave: !Equals [!Ref Role, scs]
  NeedsBucket: !And [{Condition: IsSlave}, !Equals [!Ref KeptBucket, none]]
  HasLock: !Not [!Equals [!Ref LockDays, "0"]]
  NeedsVolume: !Equals [!Ref KeptVolume, ""]

Resources:
  # The data outlive the stack.
  Volume:
    Type: AWS::EC2::Volume
    Condition: NeedsVolume
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      AvailabilityZone: {"Fn::ImportValue": !Sub "sfmedir-place-${Zone}"}
      Size: !Ref DiskGiB
      VolumeType: gp3
      Encrypted: true
      Tags:
      - {Key: Name, Value: !Ref Node}
      # A slave is rebuilt from its bucket.
      - {Key: sfmedir-snapshots, Value: !If [IsSlave, none, daily]}
  Bucket:
    Type: AWS::S3::Bucket
    Condition: NeedsBucket
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      # The machine may not bypass this mode. The account's administrators may, and so can end a
      # retention that a thief has set for years.
      ObjectLockEnabled: !If [HasLock, true, !Ref AWS::NoValue]
      ObjectLockConfiguration: !If
      - HasLock
      - ObjectLockEnabled: Enabled
        Rule: {DefaultRetention: {Mode: GOVERNANCE, Days: !Ref LockDays}}
      - !Ref AWS::NoValue
      VersioningConfiguration: !If [HasLock, {Status: Enabled}, !Ref AWS::NoValue]
      Tags: [{Key: Name, Value: !Ref Node}]

  # The machine may read the packages, read and delete its own join token, and use its own bucket.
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
          - !If
            - IsSlave
            - Effect: Allow
              Action: [s3:ListBucket*, s3:GetObject*, s3:PutObject, s3:PutObjectRetention,
                s3:DeleteObject*, s3:GetBucketObjectLockConfiguration]
              Resource:
              - !Sub
                - "arn:${AWS::Partition}:s3:::${Own}"
                - {Own: !If [NeedsBucket, !Ref Bucket, !Ref KeptBucket]}
              - !Sub
                - "arn:${AWS::Partition}:s3:::${Own}/*"
                - {Own: !If [NeedsBucket, !Ref Bucket, !Ref KeptBucket]}
            - !Ref AWS::NoValue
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
      InstanceType: !If
      - HasType
      - !Ref InstanceType
      - !If [IsHeavy, m6i.large, t3.small]
      DisableApiTermination: true
      KeyName: sfmedir
      IamInstanceProfile: !Ref Profile
      MetadataOptions: {HttpTokens: required, HttpPutResponseHopLimit: 1}
      SubnetId: {"Fn::ImportValue": !Sub "sfmedir-zone-${Zone}"}
      SecurityGroupIds: [!ImportValue sfmedir-node, {"Fn::ImportValue": !Sub "sfmedir-${Role}"}]
      BlockDeviceMappings:
      - DeviceName: /dev/xvda
        Ebs: {VolumeType: gp3, VolumeSize: 10, Encrypted: true}
      Tags: [{Key: Name, Value: !Ref Node}]
      UserData:
        Fn::Base64: !Sub
        - |
          #cloud-config
          hostname: ${Node}
          manage_etc_hosts: localhost
          write_files:
          - path: /root/join.sh
            permissions: "0700"
            content: |
              #!/bin/bash
              # Installs the packages and joins the cluster. After a failure, run it again.
              set -euo pipefail
              export HOME=/root AWS_DEFAULT_REGION=${AWS::Region} DEBIAN_FRONTEND=noninteractive
              report() { # STATUS REASON
                printf '{"Status": "%s", "Reason": "%s", "UniqueId": "1", "Data": ""}' "$@" |
                  curl -sS --retry 5 -X PUT -H Content-Type: --data-binary @- '${Report}' || true
              }
              trap 'report FAILURE "line $LINENO of /root/join.sh has failed"' ERR
              role=${Role} token=/sfmedir/join/${Node} bucket=${OwnBucket} state=/var/lib/sfmedir

              if ! mountpoint -q $state; then
                nvme=/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_$(tr -d - <<<${OwnVolume})
                timeout 600 sh -c "until [ -e $nvme ] || [ -e /dev/xvdf ]; do sleep 2; done"
                disk=$nvme
                [ -e "$disk" ] || disk=/dev/xvdf
                # Status 2 means that it has no file system. A kept volume is never formatted.
                kept='${KeptVolume}'
                blkid --probe "$disk" || { [ $? = 2 ] && [ -z "$kept" ] && mkfs.ext4 "$disk"; }
                mkdir -p $state
                echo "$disk $state ext4 noatime 0 2" >>/etc/fstab
                mount $state
              fi
              # The configuration outlives the machine too.
              mkdir -p $state/etc
              [ -e /etc/sfmedir ] || ln -s $state/etc /etc/sfmedir

              apt-get update -qq
              apt-get install -qq awscli
              aws s3 sync --delete --only-show-errors s3://${Packages} /var/cache/sfmedir
              apt-get install -qq /var/cache/sfmedir/*.deb
              report SUCCESS installed

              unit=$role
              [ $role != gateway ] || unit=pacs
              if [ -e "/etc/sfmedir/$unit.toml" ]; then
                # A kept volume has all. Users get other numbers on another machine.
                chown -R "sfmedir-$unit:" "$state/$unit"
                exec systemctl start --no-block "sfmedir-$unit"
              fi
              set -- --address ${Node}.hospital.internal --metrics 0.0.0.0
              # With --json the recovery sheet stays out of the log.
              node=${Node}
              [ $node != kce-1 ] || exec sfmedir init --keys-only --json "$@"

              join=/root/$node.join
              [ $role != operator ] || join=~admin/$node.join
              until [ -s $join ] || (umask 077 && aws ssm get-parameter --name $token \
                --with-decryption --query Parameter.Value --output text >$join); do sleep 10; done
              aws ssm delete-parameter --name $token || true
              [ $role != scs ] || set -- "$@" --take-over --region ${AWS::Region} \
                --store "https://$bucket.s3.${AWS::Region}.${AWS::URLSuffix}"
              [ $role = operator ] || exec sfmedir join $join "$@"
              chown admin: $join
              sudo -H -u admin sfmedir login $join --no-passphrase
          runcmd: [/root/join.sh]
        - Packages: !ImportValue sfmedir-packages
          OwnBucket: !If [NeedsBucket, !Ref Bucket, !Ref KeptBucket]
          OwnVolume: !If [NeedsVolume, !Ref Volume, !Ref KeptVolume]
  Attachment:
    Type: AWS::EC2::VolumeAttachment
    Properties:
      InstanceId: !Ref Machine
      VolumeId: !If [NeedsVolume, !Ref Volume, !Ref KeptVolume]
      Device: /dev/sdf

  # The stack fails unless the machine reports that it has its volume and its packages.
  Report:
    Type: AWS::CloudFormation::WaitConditionHandle
  Installation:
    Type: AWS::CloudFormation::WaitCondition
    DependsOn: Attachment
    Properties: {Handle: !Ref Report, Timeout: "1200"}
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
  Volume: {Value: !If [NeedsVolume, !Ref Volume, !Ref KeptVolume]}
  Bucket: {Condition: IsSlave, Value: !If [NeedsBucket, !Ref Bucket, !Ref KeptBucket]}
