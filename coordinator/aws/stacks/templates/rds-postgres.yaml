AWSTemplateFormatVersion: "2010-09-09"
Description: An RDS for PostgreSQL instance whose password is in Secrets Manager
Metadata:
  Slipway:
    Parameters: [InstanceClass, StorageGiB, Version, MultiAZ]
    Policy:
      - Action: [secretsmanager:GetSecretValue]
        Resource: ["${SecretArn}"]
Parameters:
  InstanceClass: { Type: String, Default: db.t4g.micro, AllowedValues: [db.t4g.micro, db.t4g.small, db.t4g.medium, db.m7g.large] }
  StorageGiB: { Type: Number, Default: 20, MinValue: 20, MaxValue: 500, Description: It can only grow }
  Version: { Type: String, Default: "17", AllowedValues: ["16", "17"], Description: Major version at creation }
  MultiAZ: { Type: String, Default: "false", AllowedValues: ["true", "false"], Description: Keep a standby in another zone }
  SubnetGroup: { Type: String, Description: An existing DB subnet group }
  SecurityGroup: { Type: String, Description: ID of a security group that admits the hosts on port 5432 }
Resources:
  Database:
    Type: AWS::RDS::DBInstance
    DeletionPolicy: Snapshot
    UpdateReplacePolicy: Snapshot
    Properties:
      Engine: postgres
      EngineVersion: !Ref Version
      DBInstanceClass: !Ref InstanceClass
      AllocatedStorage: !Ref StorageGiB
      StorageType: gp3
      StorageEncrypted: true
      MultiAZ: !Ref MultiAZ
      PubliclyAccessible: false
      DBSubnetGroupName: !Ref SubnetGroup
      VPCSecurityGroups: [!Ref SecurityGroup]
      BackupRetentionPeriod: 7
      DBName: app
      MasterUsername: app
      ManageMasterUserPassword: true
Outputs:
  Host: { Value: !GetAtt Database.Endpoint.Address }
  Port: { Value: !GetAtt Database.Endpoint.Port }
  Name: { Value: app }
  SecretArn: { Value: !GetAtt Database.MasterUserSecret.SecretArn }
