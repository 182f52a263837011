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
  fileprivate let allowsFaces: Bool

  public init(
    label: String? = nil, value: String = "", modality: String? = nil, bodyPart: String? = nil,
    collection: String, allowsBurntInText: Bool = false, allowsFaces: Bool = false
  ) {
    self.label = label.map { Label(key: Label.key(from: $0), value: value) }
    self.modality = modality?.uppercased()
    self.bodyPart = bodyPart?.uppercased()
    self.collection = collection
    self.allowsBurntInText = allowsBurntInText
    self.allowsFaces = allowsFaces
  }

  fileprivate func matches(_ image: FileMetadata) -> Bool {
    if let label, image.labels[label.key] != label.value { return false }
    if let modality, modality != image.dicom?.modality.uppercased() { return false }
    return bodyPart == nil || bodyPart == image.dicom?.bodyPart.uppercased()
  }
}

extension [CollectionRule] {
  /// The first rule that matches decides.
  func collection(for image: FileMetadata) -> String {
    first { $0.matches(image) }?.collection ?? CollectionName.defaultName
  }

  /// Why the image must not be in the collection; nil if it may.
  func objection(to image: FileMetadata, in collection: String) -> String? {
    if collection == CollectionName.defaultName { return nil }
    if !image.staysAtSite.isEmpty { return image.staysAtSite }
    let rules = filter { $0.collection == collection && $0.matches(image) }
    func advice(_ setting: String) -> String {
      "to share it, add a rule for '\(collection)' with \(setting) = true to the owner's file"
    }
    if image.burntInText, !rules.contains(where: \.allowsBurntInText) {
      return "its pixels may show text; \(advice("allow_burnt_in_text"))"
    }
    if image.mayShowFace, !rules.contains(where: \.allowsFaces) {
      return "a face may be rebuilt from its series; \(advice("allow_faces"))"
    }
    return nil
  }
}
