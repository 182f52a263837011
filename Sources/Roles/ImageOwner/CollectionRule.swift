import Cases
import Enrollment
import ImagePipeline
import Keys
import Messages

/// A rule of the owner's configuration that puts new files into a collection if they have its
/// label, modality and body part. A condition that is nil matches every file.
public struct CollectionRule: Sendable {
  private let label: Label?
  private let modality: String?
  private let bodyPart: String?
  fileprivate let collection: String
  fileprivate let allowsBurntInText: Bool
  fileprivate let allowsFaces: Bool

  /// Creates a rule that puts matching files into `collection`.
  ///
  /// A file matches if it has the label `label`=`value`, the DICOM modality `modality` and the body
  /// part `bodyPart`; a nil argument matches every file. Other sites may get the collection, so a
  /// file whose pixels may show text needs `allowsBurntInText`, and a file from whose series a face
  /// may be rebuilt needs `allowsFaces`.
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
  /// Returns the collection of the first rule that matches the file, or else the default
  /// collection.
  func collection(for file: FileMetadata) -> String {
    first { $0.matches(file) }?.collection ?? CollectionName.defaultName
  }

  /// Returns why the file must not be in the collection, or nil if it may.
  ///
  /// - Parameter collection: its name as rows state it, which is empty for the default collection.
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
