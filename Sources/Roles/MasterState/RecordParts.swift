import Base
import Messages

/// A record as the state stores it, in three tables. A fourth has its remainder.
struct RecordParts {
  /// The record without its pictures.
  var record: ObjectRecord
  /// Owner, collection, files and pictures without regions. Appending these bytes to those of
  /// `record` gives the whole record, because protobuf concatenates repeated fields.
  var pictures = ObjectRecord()
  /// Read only for the few images that a query ranks by region.
  var regions = ObjectRegions()

  init(_ record: ObjectRecord) {
    self.record = record
    self.record.pictures = []
    self.record.sealedRemainder = []
    (self.record.files, pictures.files) = ([], record.files)
    pictures.owner = record.owner
    pictures.collection = record.collection
    for var picture in record.pictures {
      if !picture.sealedRegions.isEmpty {
        let regions = DescribedRegions(
          objectID: record.objectID, frame: picture.frame, encoder: picture.encoder,
          sealedRegions: picture.sealedRegions, owner: record.owner, collection: record.collection)
        self.regions.regions.append(regions)
        picture.sealedRegions = []
      }
      pictures.pictures.append(picture)
    }
  }
}

extension SearchablePicture {
  /// The versions of the collection's key that its sealed parts name after their format version.
  var keyVersions: [UInt32] {
    [sealedDescriptor, sealedRegions, sealedEmbedding].compactMap {
      UInt32(bigEndian: $0, at: 1)
    }
  }

  var withoutEmbedding: SearchablePicture {
    SearchablePicture(frame: frame, code: code, sealedDescriptor: sealedDescriptor)
  }
}
