import Base
internal import CDicom
import Dicom

/// The attributes of the standard (PS3.6), from DCMTK. The first use reads its files.
public enum DataDictionary {
  /// DCMTK's name for a type that is US or SS, like the pixels.
  private static let likePixels: UInt16 = 0x7873

  /// The attribute with this keyword, or with these eight hexadecimal digits. Nil if the standard
  /// has none, unless it is private.
  public static func tag(named name: String) -> DicomTag? {
    let stated = name.utf8.count == 8 && name.first != "+" ? UInt32(name, radix: 16) : nil
    let number = stated ?? max(sfmedir_dicom_tag(name), sfmedir_dicom_tag("RETIRED_" + name))
    let tag = DicomTag(number: number, .un)
    let type = type(of: tag, in: DataSet())
    // DCMTK also knows keywords of some makers, such as PatientId.
    guard number != 0, tag.group % 2 == 1 ? stated != nil : type != .un else { return nil }
    return DicomTag(number: number, type)
  }

  /// UN if the attribute is private or unknown.
  static func type(of tag: DicomTag, in set: DataSet) -> ValueRepresentation {
    guard tag.group % 2 == 0 else { return (0x10...0xFF).contains(tag.number & 0xFFFF) ? .lo : .un }
    let letters = sfmedir_dicom_type(tag.number)
    if letters == likePixels { return set.integer(.pixelRepresentation) == 1 ? .ss : .us }
    return ValueRepresentation(rawValue: letters) ?? .un
  }
}

extension DataSet {
  /// The same values in little endian, with the types that an implicit encoding leaves out.
  public var explicit: DataSet {
    littleEndian { tag, owner in
      let type = DataDictionary.type(of: tag, in: self)
      // The reader has found no items in it.
      return type == .sq && owner.bytes(tag)?.isEmpty == false ? .un : type
    }
  }
}
