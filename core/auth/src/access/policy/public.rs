//! S3's definition of a public policy ("The meaning of public"). A policy is public unless every Allow statement names
//! users, or fixes a condition key that identifies the caller or its network.

use super::condition::Condition;
use super::operator::Operand;
use super::principal::Principal;
use super::{Nothing, Policy, Statement};
use crate::access::ANONYMOUS;

/// Keys that make a statement non-public if it fixes their values.
const IDENTIFYING_KEYS: &[&str] = &[
    "aws:PrincipalAccount",
    "aws:PrincipalArn",
    "aws:PrincipalOrgID",
    "aws:PrincipalOrgPaths",
    "aws:SourceAccount",
    "aws:SourceArn",
    "aws:SourceIp",
    "aws:SourceOwner",
    "aws:SourceVpc",
    "aws:SourceVpce",
    "aws:userid",
    "aws:username",
    "s3:DataAccessPointAccount",
    "s3:DataAccessPointArn",
    "s3:x-amz-server-side-encryption-aws-kms-key-id",
];

impl Policy {
    /// Whether the policy is public.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(Statement::is_public)
    }
}

impl Statement {
    fn is_public(&self) -> bool {
        self.allows
            && (self.principals.not || self.principals.list.contains(&Principal::Everyone))
            && !self.conditions.iter().any(identifies_caller)
    }
}

/// Whether a condition admits only the callers that it names. All anonymous callers share one user id.
fn identifies_caller(condition: &Condition) -> bool {
    let is_id = condition.key.name == "aws:userid";
    IDENTIFYING_KEYS.contains(&condition.key.name)
        && condition.is_narrow()
        && condition.operands.iter().all(|operand| match operand {
            Operand::Text(pattern) => {
                pattern.is_fixed() && !(is_id && pattern.matches(ANONYMOUS, &Nothing, true))
            }
            Operand::Arn(patterns) => patterns.iter().all(|pattern| pattern.is_fixed()),
            Operand::Ip(network) => !network.is_wide(),
            _ => true,
        })
}
