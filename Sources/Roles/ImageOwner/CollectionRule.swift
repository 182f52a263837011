import Enrollment
import ImagePipeline
import Keys
import Messages

/// Sends new files that meet all its conditions to a collection.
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

  fileprivate func matches(_ file: FileMetadata) -> Bool {
    if let label, !file.labels.values(of: label.key).contains(label.value) { return false }
    if let modality, modality != file.dicom?.modality.uppercased() { return false }
    return bodyPart == nil || bodyPart == file.dicom?.bodyPart.uppercased()
  }
}

extension [CollectionRule] {
  /// The first rule that matches decides.
  func collection(for file: FileMetadata) -> String {
    first { $0.matches(file) }?.collection ?? CollectionName.defaultName
  }

  /// Why the file must not be in the collection; nil if it may.
  ///
  /// - Parameter collection: as rows state it.
  func objection(to file: FileMetadata, in collection: String) -> String? {
    if collection.isEmpty { return nil }
    if !file.staysAtSite.isEmpty { return file.staysAtSite }
    let rules = filter { $0.collection == collection && $0.matches(file) }
    func advice(_ setting: String) -> String {
      "to share it, add a rule for '\(collection)' with \(setting) = true to the owner's file"
    }
    if file.burntInText, !rules.contains(where: \.allowsBurntInText) {
      return "its pixels may show text; \(advice("allow_burnt_in_text"))"
    }
    if file.mayShowFace, !rules.contains(where: \.allowsFaces) {
      return "a face may be rebuilt from its series; \(advice("allow_faces"))"
    }
    return nil
  }
}
