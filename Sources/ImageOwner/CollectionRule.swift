import Enrollment
import Messages

/// Sends new images with a tag to a collection.
public struct CollectionRule: Sendable {
  fileprivate let tag: TagEntry
  fileprivate let collection: String

  public init(tag: String, value: String, collection: String) {
    self.tag = TagEntry(key: tag, value: value)
    self.collection = collection
  }
}

extension [CollectionRule] {
  /// The first rule that matches decides.
  func collection(for tags: [TagEntry]) -> String {
    first { tags.contains($0.tag) }?.collection ?? CollectionName.defaultName
  }
}
