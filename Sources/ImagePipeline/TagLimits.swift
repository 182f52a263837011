import Base
import Messages

/// Limits for the tags of an image. They are checked when tags are sealed and when they are opened.
public enum TagLimits {
  public static let maximumFileNameBytes = 255
  public static let maximumTags = 64
  /// Size of key and value together, in bytes of UTF-8.
  public static let maximumTagBytes = 1024
  /// Size of all tags together. The masters accept 64 KiB of sealed tags.
  public static let maximumTotalBytes = 60 << 10
  /// Size of all tags of a DICOM object. It leaves room for an outcome.
  static let maximumDicomBytes = 48 << 10
  /// Longer texts of outcomes are cut, because each image of the study carries a copy.
  public static let maximumOutcomeBytes = 8 << 10

  /// The last component of a path. The rest would reveal the owner's folders.
  ///
  /// Empty if the path does not end with a file name.
  public static func fileName(ofPath path: String) throws(PipelineError) -> String {
    let last = path.pathParts.last ?? ""
    let name = String(last)
    if name == "." || name == ".." { return "" }
    try checkFileName(name)
    return name
  }

  public static func check(_ tags: [TagEntry]) throws(PipelineError) {
    guard tags.count <= maximumTags else {
      throw .unusableTags("there are \(tags.count) tags; the limit is \(maximumTags)")
    }
    var total = 0
    for tag in tags {
      guard !tag.key.isEmpty else { throw .unusableTags("a tag has an empty key") }
      let size = tag.key.utf8.count + tag.value.utf8.count
      guard size <= maximumTagBytes else {
        throw .unusableTags(
          "a tag has \(size) bytes; the limit is \(maximumTagBytes)")
      }
      total += size
    }
    guard total <= maximumTotalBytes else {
      throw .unusableTags("the tags have \(total) bytes; the limit is \(maximumTotalBytes)")
    }
  }

  /// Ensures that users can safely save a file under this name. Tags may come from another
  /// hospital.
  static func checkFileName(_ name: String) throws(PipelineError) {
    guard name.utf8.count <= maximumFileNameBytes else {
      throw .unusableTags(
        "the file name has \(name.utf8.count) bytes; the limit is \(maximumFileNameBytes)"
      )
    }
    guard !name.utf8.contains(UInt8(ascii: "/")), name != ".", name != "..",
      name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
    else { throw .unusableTags("the file name contains a separator or a control character") }
  }
}
