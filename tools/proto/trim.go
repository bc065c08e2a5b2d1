// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"google.golang.org/protobuf/types/descriptorpb"
)

// trimmed are messages that a client must not send or never receives; fields of these types go too.
// NotifyTxnStatus crashes TiKV's CDC service. Admin is never sent, and would pull in raft_cmdpb.
var trimmed = []string{
	".cdcpb.ChangeDataRequest.NotifyTxnStatus",
	".cdcpb.Event.Admin",
	".cdcpb.TxnStatus",
}

// trimmedImports are files that only trimmed messages use.
var trimmedImports = []string{"raft_cmdpb.proto"}

func trim(file *descriptorpb.FileDescriptorProto) {
	file.MessageType = trimMessages("."+file.GetPackage(), file.MessageType)
}

func trimMessages(scope string, messages []*descriptorpb.DescriptorProto) []*descriptorpb.DescriptorProto {
	messages = slices.DeleteFunc(messages, func(message *descriptorpb.DescriptorProto) bool {
		return slices.Contains(trimmed, scope+"."+message.GetName())
	})
	for _, message := range messages {
		message.Field = slices.DeleteFunc(message.Field, func(field *descriptorpb.FieldDescriptorProto) bool {
			return slices.Contains(trimmed, field.GetTypeName())
		})
		message.NestedType = trimMessages(scope+"."+message.GetName(), message.NestedType)
	}
	return messages
}
