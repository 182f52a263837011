import Base
import Dicom
import Messages

extension PreparedFile {
  /// Returns the file with the pseudonymised form that the present rules make of its original. A
  /// file without such a form stays as it is. This is CPU-bound, so do not call it on an event
  /// loop.
  ///
  /// - Parameter namesake: see `FileMetadata.namesake`.
  public func pseudonymisedAgain(_ naming: SiteNaming, namesake: [UInt8]) throws(PipelineError)
    -> PreparedFile
  {
    guard description.shared.pseudonymised, metadata.dicom != nil else { return self }
    var file = try unshared(namesake: namesake)
    do throws(StaysAtSite) {
      let form = try SharedForm(
        dicom: file.bytes, mayShowText: file.description.shared.burntInText, naming,
        namesake: namesake)
      file.share(form, digest: sha256(form.file), named: "\(id).dcm")
    } catch { file.keepAtSite("\(error)") }
    return file
  }

  /// Returns the file without its pseudonymised form, as one that never leaves its site.
  public func staying(because reason: String) throws(PipelineError) -> PreparedFile {
    var file = try unshared(namesake: metadata.namesake)
    file.keepAtSite(reason)
    return file
  }

  /// Returns the file with its original as its content.
  private func unshared(namesake: [UInt8]) throws(PipelineError) -> PreparedFile {
    var file = self
    if description.needsRemainder {
      let attached = Array(bytes.suffix(Int(description.shared.attachedBytes)))
      let stated = description.remainder
      let remainder = try AttachedRemainder(key: stated)?.open(attached) ?? stated
      guard let original = Remainder.apply(remainder, to: sharedFile),
        sha256(original) == metadata.fileDigest
      else { throw .malformedRecord("its remainder does not give the original file") }
      file.bytes = original
    }
    file.description.identity?.metadata?.formRules = Pseudonymiser.rules
    file.description.shared = file.metadata
    file.description.identity?.metadata?.namesake = namesake
    file.description.remainder = []
    return file
  }
}
