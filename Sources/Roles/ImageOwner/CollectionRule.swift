import Enrollment
import ImagePipeline
import Keys
import Messages

/// Sends new images that meet all its conditions to a collection.
public struct CollectionRule: Sendable {
  private let label: Label?
  private let modality: String?
  private let bodyPart: String?
  fileprivate let collection: String
  fileprivate let allowsBurntInText: Bool

  public init(
    label: String? = nil, value: String = "", modality: String? = nil, bodyPart: String? = nil,
    collection: String, allowsBurntInText: Bool = false
  ) {
    self.label = label.map { Label(key: Label.key(from: $0), value: value) }
    self.modality = modality?.uppercased()
    self.bodyPart = bodyPart?.uppercased()
    self.collection = collection
    self.allowsBurntInText = allowsBurntInText
  }

  fileprivate func matches(_ image: ImageTags) -> Bool {
    if let label, image.labels[label.key] != label.value { return false }
    if let modality, modality != image.dicom?.modality.uppercased() { return false }
    return bodyPart == nil || bodyPart == image.dicom?.bodyPart.uppercased()
  }
}

extension [CollectionRule] {
  /// The first rule that matches decides.
  func collection(for image: ImageTags) -> String {
    first { $0.matches(image) }?.collection ?? CollectionName.defaultName
  }

  /// Why the image must not be in the collection; nil if it may.
  func objection(to image: ImageTags, in collection: String) -> String? {
    if collection == CollectionName.defaultName { return nil }
    if !image.staysAtSite.isEmpty { return image.staysAtSite }
    let isAllowed = contains {
      $0.allowsBurntInText && $0.collection == collection && $0.matches(image)
    }
    guard image.burntInText, !isAllowed else { return nil }
    return "its pixels may show text, and no rule with allow_burnt_in_text matches it"
  }
}
