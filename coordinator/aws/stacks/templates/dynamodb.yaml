AWSTemplateFormatVersion: "2010-09-09"
Description: An on-demand DynamoDB table with point-in-time recovery
Metadata:
  Slipway:
    Parameters: [PartitionKey, PartitionKeyType, SortKey, SortKeyType]
    Policy:
      - Action:
          - dynamodb:GetItem
          - dynamodb:PutItem
          - dynamodb:UpdateItem
          - dynamodb:DeleteItem
          - dynamodb:BatchGetItem
          - dynamodb:BatchWriteItem
          - dynamodb:ConditionCheckItem
          - dynamodb:Query
          - dynamodb:Scan
          - dynamodb:DescribeTable
        Resource: ["${Arn}"]
Parameters:
  PartitionKey: { Type: String, Default: id, AllowedPattern: "[A-Za-z0-9_.-]+", Description: Name of the partition key }
  PartitionKeyType: { Type: String, Default: S, AllowedValues: [S, "N", B], Description: "String, number or binary" }
  SortKey: { Type: String, Default: "", AllowedPattern: "[A-Za-z0-9_.-]*", Description: "Name of the sort key, if the table has one" }
  SortKeyType: { Type: String, Default: S, AllowedValues: [S, "N", B], Description: "String, number or binary" }
Conditions:
  Unsorted: !Equals [!Ref SortKey, ""]
Resources:
  Table:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      PointInTimeRecoverySpecification: { PointInTimeRecoveryEnabled: true }
      AttributeDefinitions: !If
        - Unsorted
        - - { AttributeName: !Ref PartitionKey, AttributeType: !Ref PartitionKeyType }
        - - { AttributeName: !Ref PartitionKey, AttributeType: !Ref PartitionKeyType }
          - { AttributeName: !Ref SortKey, AttributeType: !Ref SortKeyType }
      KeySchema: !If
        - Unsorted
        - - { AttributeName: !Ref PartitionKey, KeyType: HASH }
        - - { AttributeName: !Ref PartitionKey, KeyType: HASH }
          - { AttributeName: !Ref SortKey, KeyType: RANGE }
Outputs:
  Name: { Value: !Ref Table }
  Arn: { Value: !GetAtt Table.Arn }
