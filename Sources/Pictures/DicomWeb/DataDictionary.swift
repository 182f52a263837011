import Base
internal import CDicom
import Dicom

/// The dictionary of DICOM's standard attributes (PS3.6), with their keywords, tags and value
/// representations. The first use reads it from the files of the library DCMTK.
public enum DataDictionary {
  /// DCMTK's name for a type that is US or SS, like the pixels.
  private static let likePixels: UInt16 = 0x7873
  /// The keywords that were found. DCMTK compares a keyword with all of its entries.
  private static let numbers = Locked<[String: UInt32]>([:])

  /// Returns the tag of the attribute with this keyword, or with these eight hexadecimal digits.
  /// Returns nil if the standard has no such attribute, unless the digits name a private one.
  public static func tag(named name: String) -> DicomTag? {
    let stated = name.utf8.count == 8 && name.first != "+" ? UInt32(name, radix: 16) : nil
    let number = stated ?? Self.number(ofKeyword: name)
    let tag = DicomTag(number: number, .un)
    let type = type(of: tag, in: DataSet())
    // DCMTK also knows keywords of some makers, such as PatientId.
    guard number != 0, tag.group % 2 == 1 ? stated != nil : type != .un else { return nil }
    return DicomTag(number: number, type)
  }

  /// Returns the number of a tag, or 0 for an unknown keyword.
  private static func number(ofKeyword name: String) -> UInt32 {
    if let known = numbers.withLock({ $0[name] }) { return known }
    // C would read only the text before a zero byte.
    guard !name.utf8.contains(0) else { return 0 }
    let number = max(sfmedir_dicom_tag(name), sfmedir_dicom_tag("RETIRED_" + name))
    if number != 0 { numbers.withLock { $0[name] = number } }
    return number
  }

  /// Returns the type of an attribute, or UN if it is private or unknown.
  static func type(of tag: DicomTag, in set: DataSet) -> ValueRepresentation {
    guard tag.group % 2 == 0 else { return (0x10...0xFF).contains(tag.number & 0xFFFF) ? .lo : .un }
    let letters = sfmedir_dicom_type(tag.number)
    if letters == likePixels { return set.integer(.pixelRepresentation) == 1 ? .ss : .us }
    return ValueRepresentation(rawValue: letters) ?? .un
  }
}

extension DataSet {
  /// A copy of the data set in little endian, with the value representations that an implicit
  /// encoding leaves out.
  public var explicit: DataSet {
    littleEndian { tag, owner in
      let type = DataDictionary.type(of: tag, in: self)
      // The reader has found no items in it.
      return type == .sq && owner.bytes(tag)?.isEmpty == false ? .un : type
    }
  }
}
