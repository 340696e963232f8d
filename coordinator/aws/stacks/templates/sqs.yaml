AWSTemplateFormatVersion: "2010-09-09"
Description: An SQS standard queue with a dead-letter queue
Metadata:
  Slipway:
    Parameters: [VisibilityTimeout, RetentionSeconds, MaxReceives]
    Policy:
      - Action: [sqs:SendMessage, sqs:ReceiveMessage, sqs:DeleteMessage, sqs:ChangeMessageVisibility, sqs:GetQueueAttributes, sqs:GetQueueUrl]
        Resource: ["${Arn}", "${DeadLetterArn}"]
Parameters:
  VisibilityTimeout: { Type: Number, Default: 30, MinValue: 0, MaxValue: 43200, Description: Seconds for which a received message is hidden }
  RetentionSeconds: { Type: Number, Default: 345600, MinValue: 60, MaxValue: 1209600, Description: Seconds for which a message is kept }
  MaxReceives: { Type: Number, Default: 10, MinValue: 1, MaxValue: 1000, Description: Receives before a message goes to the dead-letter queue }
Resources:
  DeadLetters:
    Type: AWS::SQS::Queue
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true
  Queue:
    Type: AWS::SQS::Queue
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      VisibilityTimeout: !Ref VisibilityTimeout
      MessageRetentionPeriod: !Ref RetentionSeconds
      SqsManagedSseEnabled: true
      RedrivePolicy:
        deadLetterTargetArn: !GetAtt DeadLetters.Arn
        maxReceiveCount: !Ref MaxReceives
Outputs:
  Url: { Value: !Ref Queue }
  Name: { Value: !GetAtt Queue.QueueName }
  Arn: { Value: !GetAtt Queue.Arn }
  DeadLetterUrl: { Value: !Ref DeadLetters }
  DeadLetterArn: { Value: !GetAtt DeadLetters.Arn }
