//! One repository: its tags and manifests, and an index of what each manifest names.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use crate::{ids::NodeId, time::Timestamp};

/// An image manifest, an index or an artifact.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Manifest {
    /// As it was pushed.
    pub media_type: String,
    /// Of the manifest itself, in bytes.
    pub size: u64,
    /// The sizes of its configuration and layers, by digest.
    pub blobs: BTreeMap<String, u64>,
    /// The manifests of an index.
    pub children: Vec<String>,
    /// The manifest that it is about, such as the image of a signature.
    pub subject: Option<String>,
    /// The nodes that have it and its blobs on disk.
    pub holders: BTreeSet<NodeId>,
    /// When it was last pushed.
    pub pushed_at: Timestamp,
    /// When it lost its last tag; `None` while it has one, or if it never had one.
    pub untagged_at: Option<Timestamp>,
}

/// What a tag stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag {
    /// A manifest of the repository.
    pub digest: String,
    /// When the tag was last pushed.
    pub pushed_at: Timestamp,
}

/// A repository. A clone costs a few pointers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub struct Repository {
    /// The version of the State that last changed its tags or manifests.
    pub version: u64,
    tags: RedBlackTreeMapSync<String, Tag>,
    manifests: RedBlackTreeMapSync<String, Manifest>,
    /// A digest, how it is named, and the tag or manifest that names it.
    #[serde(skip)]
    links: RedBlackTreeSetSync<(String, Link, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    Blob,
    Child,
    Subject,
    Tag,
}

#[derive(Deserialize)]
struct Stored {
    version: u64,
    tags: RedBlackTreeMapSync<String, Tag>,
    manifests: RedBlackTreeMapSync<String, Manifest>,
}

impl From<Stored> for Repository {
    fn from(Stored { version, tags, manifests }: Stored) -> Self {
        let of_tags = tags.iter().map(|(name, tag)| (tag.digest.clone(), Link::Tag, name.clone()));
        let links =
            manifests.iter().flat_map(|(digest, manifest)| manifest.links(digest)).chain(of_tags).collect();
        Self { version, tags, manifests, links }
    }
}

impl Manifest {
    fn links(&self, digest: &str) -> impl Iterator<Item = (String, Link, String)> {
        let blobs = self.blobs.keys().map(|blob| (blob, Link::Blob));
        let children = self.children.iter().map(|child| (child, Link::Child));
        let subject = self.subject.iter().map(|subject| (subject, Link::Subject));
        blobs.chain(children).chain(subject).map(move |(to, link)| (to.clone(), link, digest.to_owned()))
    }
}

impl Repository {
    /// A manifest and its digest, by tag or digest.
    #[must_use]
    pub fn find(&self, reference: &str) -> Option<(&str, &Manifest)> {
        let digest = self.tags.get(reference).map_or(reference, |tag| &tag.digest);
        self.manifests.get_key_value(digest).map(|(digest, manifest)| (digest.as_str(), manifest))
    }

    /// All manifests, by digest.
    pub fn manifests(&self) -> impl Iterator<Item = (&str, &Manifest)> {
        self.manifests.iter().map(|(digest, manifest)| (digest.as_str(), manifest))
    }

    /// The tags that sort after `last`; all for an empty one.
    pub fn tags_after(&self, last: &str) -> impl Iterator<Item = (&String, &Tag)> + use<'_> {
        self.tags.range((Bound::Excluded(last.to_owned()), Bound::Unbounded))
    }

    /// The manifests that have this blob.
    pub fn with_blob(&self, digest: &str) -> impl Iterator<Item = &Manifest> {
        self.linking(digest, Link::Blob).filter_map(|manifest| self.manifests.get(manifest))
    }

    /// The digests of the manifests whose subject this is.
    pub fn referrers(&self, digest: &str) -> impl Iterator<Item = &String> {
        self.linking(digest, Link::Subject)
    }

    /// An index that lists this manifest.
    #[must_use]
    pub fn parent(&self, digest: &str) -> Option<&String> {
        self.linking(digest, Link::Child).next()
    }

    /// Whether a tag stands for this manifest.
    #[must_use]
    pub fn is_tagged(&self, digest: &str) -> bool {
        self.linking(digest, Link::Tag).next().is_some()
    }

    /// The bytes of these manifests with all that they name, each blob counted once.
    pub fn size<'a>(&'a self, digests: impl Iterator<Item = &'a str>) -> u64 {
        let mut sizes: BTreeMap<&str, u64> = BTreeMap::new();
        let mut waiting: Vec<&str> = digests.collect();
        while let Some(digest) = waiting.pop() {
            if let Some(manifest) = self.manifests.get(digest)
                && sizes.insert(digest, manifest.size).is_none()
            {
                sizes.extend(manifest.blobs.iter().map(|(blob, size)| (blob.as_str(), *size)));
                waiting.extend(manifest.children.iter().map(String::as_str));
            }
        }
        sizes.into_values().fold(0, u64::saturating_add)
    }

    /// Its manifests, tags, and references to blobs and manifests: the measure of its share of the State.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.manifests.size() + self.links.size()
    }

    fn linking(&self, digest: &str, link: Link) -> impl Iterator<Item = &String> + use<'_> {
        let key = |name: String| (digest.to_owned(), link, name);
        self.links.range(key(String::new())..key(char::MAX.into())).map(|(_, _, from)| from)
    }

    pub(crate) fn holders_mut(&mut self, digest: &str) -> Option<&mut BTreeSet<NodeId>> {
        self.manifests.get_mut(digest).map(|manifest| &mut manifest.holders)
    }

    pub(crate) fn push(&mut self, digest: &str, manifest: &Manifest, tag: Option<&str>, at: Timestamp) {
        let mut stored = self.manifests.get(digest).unwrap_or(manifest).clone();
        stored.holders.extend(&manifest.holders);
        stored.pushed_at = at;
        stored.untagged_at = None;
        stored.links(digest).for_each(|link| self.links.insert_mut(link));
        if let Some(tag) = tag {
            self.untag(tag, at);
            self.tags.insert_mut(tag.to_owned(), Tag { digest: digest.to_owned(), pushed_at: at });
            self.links.insert_mut((digest.to_owned(), Link::Tag, tag.to_owned()));
        }
        self.manifests.insert_mut(digest.to_owned(), stored);
    }

    /// Returns the digest that the tag stood for.
    pub(crate) fn untag(&mut self, tag: &str, at: Timestamp) -> Option<String> {
        let digest = self.tags.get(tag)?.digest.clone();
        self.tags.remove_mut(tag);
        self.links.remove_mut(&(digest.clone(), Link::Tag, tag.to_owned()));
        if !self.is_tagged(&digest) {
            self.manifests.get_mut(&digest)?.untagged_at = Some(at);
        }
        Some(digest)
    }

    /// Removes a manifest with its tags, and those of its children and signatures that nothing else names. Those that
    /// `stays` chooses are left to expire.
    pub(crate) fn remove(&mut self, digest: &str, at: Timestamp, stays: &dyn Fn(&str, &Manifest) -> bool) {
        let mut waiting = vec![digest.to_owned()];
        while let Some(digest) = waiting.pop() {
            let Some(manifest) = self.manifests.get(&digest).cloned() else { continue };
            let mut tags: Vec<String> = self.linking(&digest, Link::Tag).cloned().collect();
            tags.extend(["", ".sig", ".att", ".sbom"].map(|suffix| digest.replace(':', "-") + suffix));
            let mut orphans: Vec<String> = tags.iter().filter_map(|tag| self.untag(tag, at)).collect();
            orphans.extend(self.referrers(&digest).chain(&manifest.children).cloned());
            manifest.links(&digest).for_each(|link| _ = self.links.remove_mut(&link));
            self.manifests.remove_mut(&digest);
            orphans.retain(|orphan| !self.is_needed(orphan));
            for orphan in orphans {
                match self.manifests.get_mut(&orphan) {
                    Some(manifest) if stays(&orphan, manifest) => manifest.untagged_at = Some(at),
                    _ => waiting.push(orphan),
                }
            }
        }
    }

    /// Whether a tag or an index names a manifest, or it is about one that is here.
    pub(crate) fn is_needed(&self, digest: &str) -> bool {
        let subject = self.manifests.get(digest).and_then(|manifest| manifest.subject.as_ref());
        self.is_tagged(digest)
            || self.parent(digest).is_some()
            || subject.is_some_and(|subject| self.manifests.contains_key(subject))
    }
}
