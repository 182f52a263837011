import Cases
import Enrollment
import ImagePipeline
import Keys
import Messages
import SiteMessages
import SiteRules

/// A rule of the owner's configuration that puts new files into a collection if they have its
/// label, modality and body part. A condition that is nil matches every file.
public struct CollectionRule: Sendable {
  private let label: Label?
  private let modality: String?
  private let bodyPart: String?
  fileprivate let collection: String
  fileprivate let accepted: [Gate.PixelRisk]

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
    accepted = (allowsBurntInText ? [.text] : []) + (allowsFaces ? [.face] : [])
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
  package func collection(for file: FileMetadata) -> String {
    first { $0.matches(file) }?.collection ?? CollectionName.defaultName
  }

  /// Returns the risks of the files' pixels that the rules for a collection accept.
  package func accepted(for files: FileMetadata, in collection: String) -> Set<Gate.PixelRisk> {
    Set(filter { $0.collection == collection && $0.matches(files) }.flatMap(\.accepted))
  }
}

extension Gate.Refusal {
  /// Returns why a file is not in the collection, with what would admit it.
  package func text(for collection: String) -> String {
    if self == .unchecked { return "\(self); it is shared by itself when it has passed" }
    guard case .pixels(let risks) = self, let risk = risks.first else { return description }
    return (risk == .text ? "its pixels may show text" : "a face may be rebuilt from its series")
      + "; to share it, add a rule for '\(collection)' with \(risk.setting) = true to the "
      + "owner's file, or release it in the review"
  }
}
