import Base

extension JSONObject {
  /// The same values under the keys that scripts read: `lost_images` for the field `lost_files`.
  var withImageKeys: JSONObject {
    var renamed = JSONObject()
    for key in keys {
      var value = self[key]
      if case .object(let inner) = value { value = .object(inner.withImageKeys) }
      renamed[key.withImageKeys] = value
    }
    return renamed
  }
}

extension String {
  /// One key or a list of keys, as in ``JSONObject/withImageKeys``.
  var withImageKeys: String { replacing("file", with: "image") }
}
