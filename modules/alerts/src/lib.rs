//! Sends health changes to a webhook, ntfy or SMTP.
