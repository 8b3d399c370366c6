//! The built-in JSON-LD contexts. A node never fetches a context.
//!
//! The tables list the terms of the W3C's [Activity Streams 2.0](https://www.w3.org/ns/activitystreams),
//! of the [Security Vocabulary](https://w3id.org/security/v1), which Mastodon adds for signatures, and of
//! [COAR Notify](https://coar-notify.net), which repositories use for Linked Data Notifications.

use serde_json::{Value, json};

pub const ACTIVITY_STREAMS: &str = "https://www.w3.org/ns/activitystreams";
const XSD: &str = "http://www.w3.org/2001/XMLSchema#";
const UNKNOWN: &str = "this server fetches no contexts. Embed it in the document, or use a built-in one: \
    https://www.w3.org/ns/activitystreams, https://w3id.org/security/v1 or https://coar-notify.net";

/// The type of the values, or `""` for none, and the terms that have it.
type Terms = [(&'static str, &'static str)];

const ACTIVITY_TERMS: &Terms = &[
    (
        "",
        "Accept Activity Add Announce Application Arrive Article Audio Block Collection CollectionPage \
         Create Delete Dislike Document Event Flag Follow Group Ignore Image IntransitiveActivity Invite \
         IsContact IsFollowedBy IsFollowing IsMember Join Leave Like Link Listen Mention Move Note Object \
         Offer OrderedCollection OrderedCollectionPage Organization Page Person Place Profile Question \
         Read Reject Relationship Remove Service TentativeAccept TentativeReject Tombstone Travel Undo \
         Update Video View content hreflang mediaType name preferredUsername rel source summary units",
    ),
    (
        "@id",
        "Public actor alsoKnownAs anyOf attachment attributedTo audience bcc bto cc context current \
         describes endpoints first followers following formerType generator href icon image inReplyTo \
         instrument items last liked likes location next oauthAuthorizationEndpoint oauthTokenEndpoint \
         object oneOf origin outbox partOf prev preview provideClientKey proxyUrl relationship replies \
         result sharedInbox shares signClientKey streams subject tag target to uploadMedia url",
    ),
    ("xsd:dateTime", "closed deleted endTime published startTime updated"),
    ("xsd:duration", "duration"),
    ("xsd:float", "accuracy altitude latitude longitude radius"),
    ("xsd:nonNegativeInteger", "height startIndex totalItems width"),
];

const SECURITY_TERMS: &Terms = &[
    (
        "",
        "EcdsaKoblitzSignature2016 EncryptedMessage GraphSignature2012 LinkedDataSignature2015 \
         LinkedDataSignature2016 authenticationTag canonicalizationAlgorithm cipherAlgorithm cipherData \
         cipherKey digestAlgorithm digestValue domain encryptionKey initializationVector iterationCount \
         nonce normalizationAlgorithm password privateKeyPem publicKeyPem salt signature signatureValue",
    ),
    ("@id", "owner privateKey publicKey publicKeyService"),
    ("xsd:dateTime", "expiration revoked"),
];

/// Defines each term as `PREFIX:TERM`, beside the `irregular` definitions.
fn define(prefix: &str, terms: &Terms, mut irregular: Value) -> Value {
    for (kind, names) in terms {
        for name in names.split(' ') {
            let id = format!("{prefix}:{name}");
            irregular[name] = match *kind {
                "" => id.into(),
                kind => json!({ "@id": id, "@type": kind }),
            };
        }
    }
    irregular
}

fn activity_streams() -> Value {
    let irregular = json!({
        "@vocab": "_:", "id": "@id", "type": "@type", "xsd": XSD,
        "as": format!("{ACTIVITY_STREAMS}#"),
        "ldp": "http://www.w3.org/ns/ldp#",
        "vcard": "http://www.w3.org/2006/vcard/ns#",
        "inbox": { "@id": "ldp:inbox", "@type": "@id" },
        "orderedItems": { "@id": "as:items", "@type": "@id", "@container": "@list" },
        "contentMap": { "@id": "as:content", "@container": "@language" },
        "nameMap": { "@id": "as:name", "@container": "@language" },
        "summaryMap": { "@id": "as:summary", "@container": "@language" },
    });
    define("as", ACTIVITY_TERMS, irregular)
}

fn security() -> Value {
    let irregular = json!({
        "id": "@id", "type": "@type", "xsd": XSD,
        "sec": "https://w3id.org/security#",
        "dc": "http://purl.org/dc/terms/",
        "CryptographicKey": "sec:Key",
        "signatureAlgorithm": "sec:signingAlgorithm",
        "created": { "@id": "dc:created", "@type": "xsd:dateTime" },
        "creator": { "@id": "dc:creator", "@type": "@id" },
        "expires": { "@id": "sec:expiration", "@type": "xsd:dateTime" },
    });
    define("sec", SECURITY_TERMS, irregular)
}

/// `links` lists the properties whose values are IRIs. Other terms expand through `@vocab`.
fn coar_notify(vocabulary: &str, links: &str) -> Value {
    let mut context = json!({
        "@vocab": vocabulary, "coar-notify": vocabulary,
        "ietf": "http://www.iana.org/assignments/relation/",
        "sorg": "http://schema.org/",
    });
    for link in links.split(' ') {
        context[link] = json!({ "@type": "@id" });
    }
    context
}

/// The document of a built-in context.
pub fn load(url: &str) -> Result<Vec<u8>, &'static str> {
    let location = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let context = match location.unwrap_or_default().trim_end_matches(['#', '/']) {
        "www.w3.org/ns/activitystreams" | "www.w3.org/ns/activitystreams.jsonld" => activity_streams(),
        "w3id.org/security/v1" => security(),
        "coar-notify.net" => coar_notify(
            "http://coar-notify.net/specification/vocabulary/",
            "as:object as:relationship as:subject ietf:cite-as",
        ),
        "purl.org/coar/notify" => coar_notify("http://purl.org/coar/notify_vocabulary/", "ietf:cite-as"),
        _ => return Err(UNKNOWN),
    };
    Ok(json!({ "@context": context }).to_string().into_bytes())
}
