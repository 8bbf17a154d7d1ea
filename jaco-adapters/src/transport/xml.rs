//! Reads XML responses by the local names of their elements.
//!
//! A derived parser accepts only one namespace, but servers with the same API differ in theirs.

use instant_xml::AnyElement;

/// An element with its text and its children.
pub(crate) struct XmlElement {
    name: String,
    /// The text, with entities decoded.
    pub(crate) text: String,
    children: Vec<XmlElement>,
}

impl XmlElement {
    /// Returns the root of a document, or `None` if the text is not XML.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let root: AnyElement<'_> = instant_xml::from_str(text.trim_start()).ok()?;
        Some(Self::convert(root))
    }

    /// Returns the elements with this name at any depth below this one, in document order.
    pub(crate) fn all(&self, name: &str) -> Vec<&Self> {
        let mut found = Vec::new();
        for child in &self.children {
            if child.name == name {
                found.push(child);
            } else {
                found.extend(child.all(name));
            }
        }
        found
    }

    /// Returns the text of the first element with this name below this one.
    pub(crate) fn text_of(&self, name: &str) -> Option<&str> {
        let element = self.all(name).into_iter().next()?;
        Some(element.text.as_str())
    }

    fn convert(element: AnyElement<'_>) -> Self {
        Self {
            name: element.name.into_owned(),
            text: element.text.unwrap_or_default().into_owned(),
            children: element.children.into_iter().map(Self::convert).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_any_namespace_and_decoded() {
        for text in [
            "<Error><Code>a&amp;b</Code></Error>",
            "\n<?xml version='1.0'?>\n<Error xmlns='urn:a'><Code id='1'>a&#38;b</Code></Error>",
            "<s:Error xmlns:s='urn:a'><s:In><s:Code><![CDATA[a&b]]></s:Code></s:In></s:Error>",
            "<Error><!-- <Code>c</Code> --><Key/><Code>a&#x26;b</Code></Error>",
        ] {
            let root = XmlElement::parse(text).unwrap();
            assert_eq!(root.text_of("Code"), Some("a&b"), "{text}");
        }

        for text in ["", "Not Found", "<html><hr></html>"] {
            assert!(XmlElement::parse(text).is_none(), "{text}");
        }
    }
}
