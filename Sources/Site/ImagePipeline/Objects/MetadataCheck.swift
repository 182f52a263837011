import Cases
import ImageCipher
import Messages
import SiteMessages

extension FileMetadata {
  /// Throws if the metadata are invalid, as a dishonest owner could have sealed them.
  ///
  /// - Parameter isOfOneFile: false for what several files have in common.
  func check(isOfOneFile: Bool) throws(PipelineError) {
    guard fileDigest.count == (isOfOneFile ? 32 : 0) else {
      throw .malformedRecord("its metadata have a digest of \(fileDigest.count) bytes")
    }
    guard fileBytes <= StripeCipher.maximumFileBytes - UInt64(attachedBytes),
      attachedBytes <= 2 * AttachedRemainder.maximumBytes
    else { throw .malformedRecord("its metadata claim a file of \(fileBytes) bytes") }
    do { try FileName.check(fileName) } catch {
      throw .malformedRecord("its metadata: \(error.message)")
    }
    do { try labels.checkInPipeline() } catch {
      throw .malformedRecord("its metadata: \(error)")
    }
  }
}
